package drivertest

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
)

// files makes a volume of files, which begins empty, as a storage driver makes it.
func (s *suite) files(target string) driver.Volume {
	s.Helper()
	directory, err := os.MkdirTemp("", "ciao-volume-")
	require.NoError(s, err)
	s.Cleanup(func() { os.RemoveAll(directory) })
	require.NoError(s, os.Chmod(directory, 0o755))
	return driver.Volume{ID: uuid.NewString(), Name: filepath.Base(target), Place: storage.Place{Directory: directory}, Target: target}
}

// storesFiles says whether the driver's instances can have volumes of files, and write to them by a
// shell.
func (s *suite) storesFiles() bool {
	storer, able := s.Driver.(driver.Storer)
	return s.Shell && able && storer.Stores(cluster.ContentFiles)
}

func (s *suite) wantNote(v driver.Volume, want string) {
	s.Helper()
	got, err := os.ReadFile(filepath.Join(v.Place.Directory, "note"))
	if err != nil || string(got) != want {
		s.Errorf("volume %s has %q, %v, want %q", v.Name, got, err, want)
	}
}

// volumes: an instance writes to a volume, whoever it runs as, and to none that it may only read;
// one of a newer generation has what that is given, at the target that it is given; what was
// written outlives the instance.
func volumes(s *suite) {
	s.needs(s.storesFiles(), "volumes of files, and a shell that writes to them")
	written, protected := s.files("/volumes/written"), s.files("/volumes/protected")
	require.NoError(s, os.WriteFile(filepath.Join(protected.Place.Directory, "note"), []byte("ours\n"), 0o666))
	protected.ReadOnly = true
	instance := shell(s.instance(), "echo mine >>/volumes/written/note; cat /volumes/protected/note; echo theirs >/volumes/protected/note; ls /elsewhere")
	instance.Volumes = []driver.Volume{written, protected}
	s.run(instance)
	s.becomes(instance, driver.Ended)
	if said := s.printed(instance); !strings.Contains(said, "ours\n") {
		s.Errorf("it said %q, not what its volume has", said)
	}
	s.wantNote(written, "mine\n")
	s.wantNote(protected, "ours\n")

	written.Target = "/elsewhere"
	instance.Generation, instance.Volumes = 2, []driver.Volume{written}
	s.run(instance)
	s.becomes(instance, driver.Ended)
	if said := s.printed(instance); !strings.Contains(said, "note\n") {
		s.Errorf("it said %q, without what is at the new target", said)
	}
	require.NoError(s, s.Driver.Delete(s.ctx, instance.ID))
	s.wantNote(written, "mine\n")
	s.wantNote(protected, "ours\n")
}

// readOnlyVolumeOverFiles checks that an empty read-only volume gets the files that it covers,
// unless it has NoCopy.
func readOnlyVolumeOverFiles(s *suite) {
	s.needs(s.storesFiles(), "volumes of files, and a shell that writes to them")
	instance := shell(s.instance(), "for d in /own /shared /hidden; do mkdir -p $d; echo row >>$d/note; done")
	s.run(instance)
	s.becomes(instance, driver.Ended)

	own, shared, hidden := s.files("/own"), s.files("/shared"), s.files("/hidden")
	own.ReadOnly, shared.ReadOnly, hidden.ReadOnly = true, true, true
	shared.Shared, hidden.NoCopy = true, true
	instance.Generation, instance.Volumes = 2, []driver.Volume{own, shared, hidden}
	s.run(instance)
	s.becomes(instance, driver.Ended)
	s.wantNote(own, "row\n")
	s.wantNote(shared, "row\n")
	if entries, err := os.ReadDir(hidden.Place.Directory); err != nil || len(entries) > 0 {
		s.Errorf("the volume with NoCopy has %v, %v", entries, err)
	}
}

// volumesAfterCrash: an instance whose carrier was killed has its volumes when it is started again,
// and what is in them is left alone by its end.
func volumesAfterCrash(s *suite) {
	s.needs(s.storesFiles() && s.Interrupt != nil, "volumes of files, a shell that writes to them, and an engine that can go down")
	v := s.files("/volumes/kept")
	instance := shell(s.instance(), "echo begun >>/volumes/kept/note"+forever)
	instance.Volumes = []driver.Volume{v}
	s.run(instance)
	wrote := func(want string) func() bool {
		return func() bool {
			got, _ := os.ReadFile(filepath.Join(v.Place.Directory, "note"))
			return string(got) == want
		}
	}
	s.eventually("its first line", wrote("begun\n"))
	s.Interrupt(s.T)
	s.becomes(instance, driver.Ended)
	s.start(instance)
	s.eventually("its second line", wrote("begun\nbegun\n"))
	require.NoError(s, s.Driver.Delete(s.ctx, instance.ID))
	s.wantNote(v, "begun\nbegun\n")
}
