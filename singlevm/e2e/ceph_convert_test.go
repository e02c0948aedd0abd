package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/cephtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// The writer appends each line to its volume and to its VOLUME directory, also as it stops. It
// never syncs.
const convertedWorkload = `name: converted
workloads:
- name: writer
  kind: container
  image: ` + statefulImage + `
  pull: never
  command: [sh, -c, 'note() { echo $1 | tee -a /notes/log >>/state/log; }; trap "note stopped; exit" TERM; while :; do note $((n+=1)); usleep 20000; done']
  stop_grace: 1m
`

// TestCephConversion moves a shared volume into Ceph and back under a writer, which changes its
// node in between.
func TestCephConversion(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	ceph := ownCeph(t)
	s := newMover(newMachine(t), 2, "--ceph")
	s.applyWorkloads()
	manifest := filepath.Join(t.TempDir(), "converted.yaml")
	require.NoError(t, os.WriteFile(manifest, []byte(convertedWorkload), 0o600))
	s.ciao("apply", "-f", manifest)
	s.ciao("create", "volume", "notes", "--size", "128MiB", "--storage", "local")
	s.ciao("create", "instance", "writer", "--name", "writer", "--volume", "notes:/notes:shared", "--wait")
	s.ciao("create", "instance", "task", "--name", "reader", "--volume", "notes:/mnt:shared", "--wait")
	s.exec("writer", "cd /notes; head -c 40000000 /dev/urandom >big; md5sum big >sum; chown 7:8 .; echo kept >/scratch")
	id := s.volume("notes").ID

	isIn := func(want cluster.Storage) {
		t.Helper()
		m := s.lastMove()
		t.Logf("to %s: %d attempts, a last pass of %s", want, m.Attempts, m.Pause)
		s.poll("only one copy is left", func() error {
			images := slices.DeleteFunc(strings.Fields(ceph.RBD(t, "ls", cephtest.Pool)), func(name string) bool { return strings.HasPrefix(name, "copy_") })
			copies := map[cluster.Storage][]string{cluster.StorageCeph: images}
			for n := range s.nodes {
				for _, pattern := range []string{"volumes/", "volumes/.moves/*/volumes/"} {
					found, _ := filepath.Glob(filepath.Join(nodeAt(n+1).Directory(), pattern+id)) // the pattern is well formed
					copies[cluster.StorageLocal] = append(copies[cluster.StorageLocal], found...)
				}
			}
			if v := s.volume(id); v.Storage != want || len(copies[want]) != 1 || len(images)+len(copies[cluster.StorageLocal]) != 1 {
				return fmt.Errorf("it is in %s, and its copies are %v", v.Storage, copies)
			}
			return nil
		})
	}
	convert := func(to cluster.Storage) {
		t.Helper()
		s.ciao("move", "--volume", "notes", "--storage", string(to), "--wait")
		isIn(to)
	}
	snapshot := func(name string) {
		s.exec("writer", "echo "+name+" >/notes/word")
		s.ciao("create", "snapshot", name, "--volume", "notes", "--wait")
	}
	complete := func() {
		t.Helper()
		s.prints("writer", "sed '$d' /state/log >/tmp/want; head -n $(wc -l </tmp/want) /notes/log | cmp - /tmp/want; grep -m1 stopped /tmp/want", "stopped")
		s.prints("reader", "cd /mnt; md5sum -c sum; stat -c %u:%g .", "big: OK 7:8")
	}

	snapshot("on-disk")
	convert(cluster.StorageCeph)
	complete()
	s.prints("writer", "cat /scratch", "kept")
	snapshot("in-ceph")
	s.operate("move", "writer", "--wait", "--tenant", "blue")
	complete()
	convert(cluster.StorageLocal)
	complete()

	// The launcher is killed while it has a staged image mounted.
	s.ciao("move", "--volume", "notes", "--storage", "ceph")
	m := s.lastMove()
	(&tour{mover: s}).killDaemon("launcher", m.From)
	_, err := s.blue.WaitMove(s.ctx, m.ID, nil)
	require.NoError(t, err)
	isIn(cluster.StorageCeph)
	s.ciao("start", "instance", "writer", "reader", "--wait")
	complete()

	// Snapshots cross storages, and a stopped instance starts on the new copy.
	s.ciao("rollback", "volume", "notes", "--to", "on-disk", "--discard", "--wait")
	s.prints("reader", "cat /mnt/word", "on-disk")
	s.ciao("stop", "instance", "writer", "reader", "--wait")
	convert(cluster.StorageLocal)
	s.ciao("rollback", "volume", "notes", "--to", "in-ceph", "--discard", "--wait")
	s.ciao("start", "instance", "writer", "--wait")
	s.prints("writer", "cat /notes/word", "in-ceph")
}
