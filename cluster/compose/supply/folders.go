package supply

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/compose"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// filled reports whether a writable folder has its volume. The folder is then not uploaded.
func (s *Supply) filled(f compose.Folder) bool {
	volume, exists := s.volumes[f.Volume]
	return f.Volume != "" && exists && volume.State != cluster.VolumeDeleting
}

func (s *Supply) prepareFolders(ctx context.Context) error {
	for _, f := range s.project.Folders {
		if s.filled(f) {
			s.compareFolder(ctx, f)
		} else if !s.wanted[f.Image] {
			if err := s.prepareFolder(ctx, f); err != nil {
				return at(f.Place, err)
			}
		}
	}
	return context.Cause(ctx)
}

func (s *Supply) prepareFolder(ctx context.Context, f compose.Folder) error {
	defer s.options.Meter.Clear()
	t, err := scan(ctx, f.Source, f.Volume != "", limits{maxFolderEntries, maxFolderBytes}, f.MountPoints...)
	if err != nil {
		return err
	}
	kind := fromFolder
	if f.Volume != "" {
		kind = forFill
	}
	c := s.newContent(f.Place, f.Image, cluster.FormatTar)
	defer func() { s.hashes[f.Volume] = strings.TrimPrefix(c.request.Origin, kind) }()
	if _, exists := s.images[f.Image]; exists {
		sum, err := s.hashOf(ctx, t)
		if err != nil {
			return err
		}
		if c.request.Origin = kind + sum; s.reuse(c) {
			s.makeRoom(f.Volume, max(c.request.Bytes, s.images[f.Image].Bytes))
			return nil
		}
	}
	if n := len(t.skipped); n > 0 {
		s.say("note: %s: sockets, pipes and devices are not copied (%d, such as %s)", f.Source, n, t.skipped[0])
	}
	err = s.spool(c, func(w io.Writer) error {
		sum, err := t.pack(ctx, w, s.options.Meter)
		if c.request.Origin = kind + sum; err == nil {
			remember(t, sum)
		}
		return err
	})
	if err != nil {
		return err
	}
	if s.reuse(c) { // it was staged before an interruption
		c.close()
	} else {
		s.add(c)
	}
	s.makeRoom(f.Volume, c.request.Bytes)
	return nil
}

// makeRoom raises the size of a manifest's volume to that of the archive which fills it.
func (s *Supply) makeRoom(volume string, bytes int64) {
	for n, v := range s.project.Files.Volumes {
		if v.Name == volume {
			s.project.Files.Volumes[n].SizeMiB = max(v.SizeMiB, bytes>>20+1)
		}
	}
}

// hashOf reads the files only if their metadata has changed since they were last read.
func (s *Supply) hashOf(ctx context.Context, t *tree) (string, error) {
	if cached, err := os.ReadFile(cacheFile(t)); err == nil {
		if sum, valid := strings.CutPrefix(string(cached), t.stamp+" "); valid && len(sum) == 2*sha256.Size {
			return sum, nil
		}
	}
	sum, err := t.pack(ctx, io.Discard, s.options.Meter)
	if err == nil {
		remember(t, sum)
	}
	return sum, err
}

// remember caches a hash, if it can. Small trees are read faster than they are worth caching.
func remember(t *tree, sum string) {
	name, small := cacheFile(t), len(t.entries) < 100 && t.bytes < 1<<20
	if name != "" && t.settled && !small && os.MkdirAll(filepath.Dir(name), 0o700) == nil {
		_ = statefile.Write(name, []byte(t.stamp+" "+sum), false)
	}
}

// cacheFile is empty if the user has no cache directory.
func cacheFile(t *tree) string {
	directory, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(directory, "ciao", "folders", fmt.Sprintf("%.16x", sha256.Sum256([]byte(t.source))))
}
