package drivertest

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

// subpaths: an instance gets a file of a volume, and a directory that is created for its user. A
// link that later leads out of the volume stops starts and copies. No mount stays on the node.
// Nothing is copied out of a shared volume, where such a link can appear at any time.
func subpaths(s *suite) {
	s.needs(s.storesFiles(), "volumes of files, and a shell that writes to them")
	directory, outside := s.files("/volumes/data"), s.files("/outside")
	file, inVolume := directory, func(name string) string { return filepath.Join(directory.Place.Directory, name) }
	directory.Subpath = "a/b"
	file.Target, file.Subpath, file.ReadOnly = "/volumes/app.conf", "note", true
	require.NoError(s, os.WriteFile(inVolume("note"), []byte("ours\n"), 0o666))
	instance := shell(s.instance(), "cat /volumes/app.conf >/volumes/data/copy; echo theirs >/volumes/app.conf")
	instance.Spec.User, instance.Volumes = "1234", []driver.Volume{directory, file}
	instance.Spec.Files = []cluster.File{{Target: "/volumes/file"}}
	outer, inner := s.files("/volumes/shared"), s.files("/volumes/shared/inner")
	outer.Shared = true
	require.NoError(s, os.MkdirAll(filepath.Join(outer.Place.Directory, "inner", "live"), 0o755))
	instance.Volumes = append(instance.Volumes, outer, inner)
	s.run(instance)
	if entries, err := os.ReadDir(inner.Place.Directory); err != nil || len(entries) > 0 {
		s.Errorf("a volume was filled from a shared one: %v, %v", entries, err)
	}
	s.becomes(instance, driver.Ended)
	s.wantNote(directory, "ours\n")
	if got, err := os.ReadFile(inVolume("a/b/copy")); string(got) != "ours\n" {
		s.Errorf("the subpath has %q, %v; the instance said %q", got, err, s.printed(instance))
	}
	copyIn := func() error {
		to := driver.Copy{Path: "/volumes/data", Scratch: s.TempDir()}
		return s.Driver.(driver.Copier).CopyIn(s.ctx, instance.ID, to, bytes.NewReader(archiveOf("sent")))
	}
	s.must("copy into the subpath", copyIn())
	require.NoError(s, os.Remove(inVolume("a/b/sent")))

	require.NoError(s, os.Rename(inVolume("a"), inVolume("moved")))
	require.NoError(s, os.Symlink(outside.Place.Directory, inVolume("a")))
	s.refused("start through a link", s.Driver.Start(s.ctx, instance.ID), cluster.ErrInvalid)
	s.refused("copy through a link", copyIn(), cluster.ErrInvalid)
	if entries, err := os.ReadDir(outside.Place.Directory); err != nil || len(entries) > 0 {
		s.Errorf("the link's target has %v, %v", entries, err)
	}
	if mounts, err := os.ReadFile("/proc/self/mountinfo"); err != nil || strings.Contains(string(mounts), "subpaths/"+instance.ID) {
		s.Errorf("a staging mount is left (%v)", err)
	}
}
