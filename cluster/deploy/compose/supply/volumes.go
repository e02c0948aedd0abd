package supply

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Settle completes the translation of a project's mounts and devices, using the tenant's grants,
// volumes and uploads. Call it before editing the project; see [compose.Project.Retranslate].
func Settle(ctx context.Context, c *client.Client, project *compose.Project, force bool) error {
	if !project.MountsPaths && !project.MayUseGrants {
		return nil
	}
	services, err := c.Services(ctx)
	if err != nil {
		return err
	}
	volumes, err := c.Volumes(ctx)
	if err != nil {
		return err
	}
	images, err := c.Images(ctx)
	if err != nil {
		return err
	}
	directories := map[string]string{}
	for _, s := range services {
		directories[s.Project] = cmp.Or(directories[s.Project], s.Labels[cluster.ComposeDirectoryLabel])
	}
	var copies []compose.Copy
	for _, v := range volumes {
		if v.State == cluster.VolumeDeleting || !compose.IsFolderVolume(v.Project, v.Name) {
			continue
		}
		mounts := v.Mounts()
		copies = append(copies, compose.Copy{
			Name:      v.Name,
			Project:   v.Project,
			Directory: cmp.Or(v.Directory, directories[v.Project]),
			Folder:    v.Folder,
			Volume:    true,
			Filled:    v.Image != "",
			ReadOnly:  v.Folder.Path == "" && len(mounts) > 0 && !slices.ContainsFunc(mounts, func(m api.VolumeMount) bool { return !m.ReadOnly }),
		})
	}
	for _, image := range images {
		if strings.HasPrefix(image.Origin, fromFolder) {
			copies = append(copies, compose.Copy{Name: image.Name, Project: image.Project, Directory: directories[image.Project], ReadOnly: true})
		}
	}
	grants, err := grantsFor(ctx, c, project, volumes)
	if err != nil {
		return err
	}
	return project.Retranslate(copies, grants, force)
}

// compareFolder notes that a path has changed since it was copied to its volume.
func (s *Supply) compareFolder(ctx context.Context, f compose.Folder) {
	defer s.options.Meter.Clear()
	at := slices.IndexFunc(s.project.Written, func(w compose.WrittenPath) bool { return w.Volume == f.Volume })
	if at < 0 || s.options.Watching || s.options.Rollback != nil || f.Kept || f.Empty || s.project.Written[at].Service == "" {
		return
	}
	w, v := s.project.Written[at], s.volumes[f.Volume]
	t, sum, err := s.readWritten(ctx, f.Source)
	switch {
	case ctx.Err() != nil:
		return
	case err != nil: // it was readable, and within the bounds, when it was copied
	case v.Folder.Hash == sum, v.Folder.Hash == "" && v.Image != "" && t.modified.Before(v.Created):
		s.hashes[f.Volume] = sum
		return
	}
	source := filepath.ToSlash(w.Source)
	if filepath.IsLocal(w.Source) && source != "." {
		source = "./" + source
	}
	if machine.IsUpload(s.machine) {
		s.say("note: these files of %s do not reach %s, which keeps the data in its volume %s; mount it with `:ro` if they should", source, w.Service, f.Volume)
		return
	}
	command := fmt.Sprintf("ciao compose cp %s %s", Quoted(source+"/."), Quoted(w.Service+":"+w.Target))
	effect := ", which also overwrites the files that " + w.Service + " has written" + aboutWatch
	switch unsent, known := s.unsent(ctx, t, v); {
	case w.Folder.File: // cp cannot replace a mounted file, so nothing would end the note
		command = fmt.Sprintf("ciao compose exec -T %s tee %s < %s", w.Service, Quoted(w.Target), Quoted(source))
		s.hashes[f.Volume], effect = sum, ""
	case !known || len(unsent) > maxAdvised:
	case len(unsent) == 0:
		s.hashes[f.Volume] = sum
		s.say("note: %s has nothing new for %s, but its volume %s lacks any deletions, moves and reverted edits that no `ciao compose watch` has sent", source, w.Service, f.Volume)
		return
	default: // copying the whole folder would reset the service's data to the local copy
		var commands []string
		for _, name := range unsent {
			commands = append(commands, fmt.Sprintf("ciao compose cp %s %s", Quoted(source+"/"+name), Quoted(w.Service+":"+path.Join(w.Target, name))))
		}
		command, effect = strings.Join(commands, " && "), ", which overwrites the service's version"+aboutWatch
	}
	s.say("note: %s has changed on this machine, but %s keeps the data in its volume %s; to send it, run `%s`%s", source, w.Service, f.Volume, command, effect)
}

const (
	maxAdvised = 5 // paths for which a note gives separate commands
	aboutWatch = "; `ciao compose watch` sends edits and deletions while it runs"
)

// unsent returns the files, and the directories as NAME/., that this machine has never sent to a
// volume in their current version. known is false if it has no complete record.
func (s *Supply) unsent(ctx context.Context, t *tree, v api.Volume) (names []string, known bool) {
	sent := SentTo(s.machine, v)
	if t == nil || !sent.known[fillRecorded] {
		return nil, false
	}
	if len(t.versions) < len(t.entries) { // its hash came from the cache
		if _, err := t.pack(ctx, io.Discard, s.options.Meter); err != nil {
			return nil, false
		}
	}
	var directory string // the last new one, which covers its contents
	for i, e := range t.entries {
		switch name := path.Clean(e.header.Name); {
		case sent.known[t.versions[i]] || strings.HasPrefix(name, directory+"/"):
		case e.header.Typeflag == tar.TypeDir:
			directory, names = name, append(names, name+"/.")
		default:
			names = append(names, name)
		}
	}
	return names, true
}

// readWritten returns the tree and the hash of a path that fills a volume.
func (s *Supply) readWritten(ctx context.Context, source string) (t *tree, sum string, err error) {
	if t, err = scan(ctx, s.machine, source, true, limits{maxFolderEntries, maxFolderBytes}); err == nil {
		sum, err = s.hashOf(ctx, t)
	}
	return t, sum, err
}

var plainWord = lazyregexp.New(`^[\w./:@%+=,-]+$`)

// Quoted makes a word safe for a POSIX shell.
func Quoted(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// Record stores in each of the project's volumes the path that it replaces and a hash of that
// path's content. Call it once the volumes exist.
func (s *Supply) Record(ctx context.Context) error {
	if len(s.project.Written)+len(s.project.FolderVolumes)+len(s.project.Replaced) == 0 {
		return nil
	}
	volumes, err := byName(ctx, s.c.Volumes, func(v api.Volume) string { return v.Name })
	if err != nil {
		return err
	}
	if err := s.recordReplaced(ctx, volumes); err != nil {
		return err
	}
	for _, w := range s.project.Written {
		v, folder := volumes[w.Volume], w.Folder
		if v.Folder.Path != "" && !s.options.TakeOver {
			folder.Path = v.Folder.Path // another checkout of a named project changes nothing
		}
		if versions := s.fills[w.Volume]; versions != nil {
			SentTo(s.machine, v).Add(append([]Version{fillRecorded}, versions...))
		}
		folder.Hash = cmp.Or(s.hashes[w.Volume], v.Folder.Hash)
		if v.Project == s.name && len(folder.Path) <= cluster.MaxFolderPath {
			if err := record(ctx, s.c, v, folder); err != nil {
				return err
			}
		}
	}
	return nil
}

func record(ctx context.Context, c *client.Client, v api.Volume, folder cluster.VolumeFolder) error {
	if folder == v.Folder {
		return nil
	}
	_, err := c.UpdateVolume(ctx, v.ID, api.UpdateVolume{Project: v.Project, Directory: v.Directory, Folder: &folder})
	return cluster.Wrap(err, "record the folder of volume %s", v.Name)
}

// Copied records that files were copied, in either direction, between a local path and a path in an
// instance. If these are a mounted folder and its volume, up no longer reports the folder as
// changed.
func Copied(ctx context.Context, c *client.Client, m machine.Machine, local string, instance api.Instance, remote string) error {
	if !strings.HasSuffix(filepath.ToSlash(local), "/.") && !strings.HasSuffix(remote, "/.") {
		return nil // the folder itself was copied into the other
	}
	local, err := m.Abs(local)
	if err == nil {
		local, err = m.EvalSymlinks(local)
	}
	if err != nil {
		return nil // the path is not a volume's folder
	}
	volumes, err := c.Volumes(ctx)
	for _, v := range volumes {
		mounted := v.Folder.Path != "" && slices.ContainsFunc(v.Mounts(), func(at api.VolumeMount) bool {
			return at.Instance == instance.ID && at.Target == path.Join("/", remote) && filepath.Join(v.Folder.Path, at.Subpath) == local
		})
		if !mounted {
			continue
		}
		folder, s := v.Folder, Supply{machine: m, options: Options{Meter: noMeter{}}}
		if _, folder.Hash, err = s.readWritten(ctx, folder.Path); err != nil {
			return context.Cause(ctx) // the note stays
		}
		return record(ctx, c, v, folder)
	}
	return err
}
