package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Where the files of a project are that has never been on a user's machine. Like projects on one
// machine, two of them mean the same data by ../shared, /srv or ~.
const (
	uploadRoot = "/uploads/"
	uploadHome = "/home/user"
	// webOrigin takes the place of the directory that has started such a project.
	webOrigin = "the web UI"
)

// parseTimeout bounds the time for reading a source's files.
const parseTimeout = 20 * time.Second

// upload is a source on a machine in memory.
type upload struct {
	machine *machine.Upload
	format  cluster.SourceFormat
	main    []string
	options compose.Options
	origin  string
}

// newUpload places a source where the stored one was. An edit is also read in the same way.
func newUpload(s Source, name string, stored api.SourceFiles) (*upload, error) {
	was := stored.Content
	if s.earlier != nil {
		was = s.earlier.content
	}
	if (cluster.SourceContent{Variables: s.Variables, Profiles: s.Profiles}).Size() > cluster.MaxSourceBytes {
		return nil, fmt.Errorf("%w: the variables and profiles have more than %d KiB; put large values into files", cluster.ErrTooLarge, cluster.MaxSourceBytes>>10)
	}
	dir := cmp.Or(was.Directory, uploadRoot+name)
	m, err := machine.NewUpload(dir, cmp.Or(was.Home, uploadHome), s.Files)
	if err != nil {
		return nil, err
	}
	u := &upload{machine: m, format: cluster.SourceManifest, origin: dir}
	if strings.HasPrefix(dir, uploadRoot) {
		u.origin = webOrigin
	}
	u.options = compose.Options{Name: cmp.Or(was.Project, s.Name), Profiles: s.Profiles, WorkingDir: m.Dir(), Directory: m.Dir(), Machine: m}
	for _, name := range slices.Sorted(maps.Keys(s.Variables)) {
		u.options.Environ = append(u.options.Environ, name+"="+s.Variables[name])
	}
	if s.BaseVersion == 0 {
		was.Main, was.EnvFiles = nil, nil
	}
	has := func(name string) bool {
		info, err := m.Stat(name)
		return err == nil && !info.IsDir() && m.Omitted(name) == ""
	}
	usual := compose.MainFiles(has)
	switch u.main = slices.DeleteFunc(slices.Clone(was.Main), func(name string) bool { return !has(name) }); {
	case len(u.main) > 1 || len(u.main) == 1 && (usual == nil || usual[0] != u.main[0]):
		u.options.Files = u.main
	case len(u.main) == 1: // an override file may be new
		u.main, u.options.Files = usual, usual
	case usual != nil: // COMPOSE_FILE may name others
		u.main = usual
	case len(s.Files) > 0 && has(s.Files[0].Name):
		u.main, u.options.Files = []string{s.Files[0].Name}, []string{m.Path(s.Files[0].Name)}
	default:
		return nil, fmt.Errorf("%w: there is no Compose file or manifest; paste or upload one", cluster.ErrInvalid)
	}
	u.options.EnvFiles = was.EnvFiles
	data, err := config.ReadFileOf(m, u.main[0])
	if compose.IsCompose(data) {
		u.format = cluster.SourceCompose
	}
	return u, err
}

// IsManifest reports whether YAML text is a ciao manifest. Ambiguous text counts as a Compose file.
func IsManifest(text string) bool {
	documents, _ := yamlfile.Parse(text) // a broken file is neither
	return !compose.IsCompose([]byte(text)) && slices.ContainsFunc(documents, func(d yamlfile.Document) bool {
		return slices.ContainsFunc([]string{"workloads", "instances", "jobs", "volumes", "repositories"}, d.Has)
	})
}

// parsing limits the time of a call that reads files.
func parsing[T any](ctx context.Context, parse func(context.Context) (T, error)) (T, error) {
	limited, cancel := context.WithTimeout(ctx, parseTimeout)
	defer cancel()
	parsed, err := parse(limited)
	if ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: reading the files takes more than %s; split the project, or run `ciao compose up` on your own machine", cluster.ErrTooLarge, parseTimeout)
	}
	return parsed, err
}

// name returns the name of a new project in the cluster.
func (u *upload) name(ctx context.Context) (string, error) {
	if u.format == cluster.SourceManifest {
		files, err := u.manifest(u.options.Name, func(string) {})
		if err != nil {
			return "", err
		}
		return files.Name, nil
	}
	id, err := parsing(ctx, func(ctx context.Context) (compose.Identity, error) { return compose.Identify(ctx, u.options) })
	if err == nil && id.Implied {
		err = fmt.Errorf("%w: the project has no name; give it one, or add `name: NAME` to the file", cluster.ErrInvalid)
	}
	return id.Name, err
}

// project translates the Compose files of the project with a name.
func (u *upload) project(ctx context.Context, name string) (*compose.Project, error) {
	files, err := parsing(ctx, func(ctx context.Context) (*compose.Project, error) { return compose.Load(ctx, u.options) })
	if err == nil && files.Name != name {
		return nil, fmt.Errorf("%w: these files are of project %s, and not of %s; deploy them as a new project", cluster.ErrInvalid, files.Name, name)
	}
	return files, err
}

// manifest reads the manifest of the project with a name, or of any for "".
func (u *upload) manifest(name string, note func(string)) (*config.Files, error) {
	files := &config.Files{Machine: u.machine, Notify: note}
	for _, file := range u.main {
		if err := files.Load(file); err != nil {
			return nil, err
		}
	}
	switch {
	case files.Name == "":
		return nil, config.At(u.main[0]+":1", fmt.Errorf("%w: the manifest has no name; add the line `name: %s` at the top", cluster.ErrInvalid, cmp.Or(name, "NAME")))
	case name != "" && files.Name != name:
		return nil, config.At(u.main[0], fmt.Errorf("%w: the manifest is named %s, and the project %s; use the same name", cluster.ErrInvalid, files.Name, name))
	}
	return files, nil
}

// unstored reports the uploaded files that the stored content lacks. It refuses those that were
// meant to change a folder whose other files are unknown.
func (u *upload) unstored(uploaded []File, content cluster.SourceContent) (notes, refusals []Remark) {
	m, kept := u.machine, map[string]File{}
	for _, f := range content.Files {
		path := f.Name
		if !strings.HasPrefix(path, "/") && !strings.Contains(path, ":/") {
			path = content.Directory + "/" + path
		}
		kept[m.Path(path)] = f
	}
	noted := map[string]bool{}
	for _, f := range uploaded {
		path := m.Path(f.Name)
		if f.Omitted != "" || kept[path].Name != "" && kept[path].Omitted == "" {
			continue
		}
		for kept[path].Name == "" && path != m.Path(path+"/..") {
			path = m.Path(path + "/..")
		}
		switch around := kept[path]; {
		case around.Omitted == "" || around.Omitted == cluster.OmittedEmpty:
			notes = append(notes, Remark{File: f.Name, Text: "the project does not use this file, so it is not stored"})
		case m.Omitted(path) != "":
			refusals = append(refusals, Remark{File: f.Name, Text: fmt.Sprintf(
				"the other files of the folder %s are not stored, so this one cannot be added; remove that entry and upload the whole folder, or run `ciao compose up` on your own machine",
				around.Name)})
		case !noted[path]:
			noted[path] = true
			notes = append(notes, Remark{File: around.Name, Text: "deployed, but not stored for editing, because it is large, holds a secret or is not mounted now"})
		}
	}
	return notes, refusals
}
