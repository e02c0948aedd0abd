package launcher_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// A Delete with an empty volume that the instance never started with creates the carrier once more,
// which fills the volume, and reports the volume as used.
func TestDeleteFillsNewVolumes(t *testing.T) {
	for name, test := range map[string]struct {
		started, written bool  // with the volume; to the volume
		broken           error // of Create
		created          bool
	}{
		"new and empty":       {created: true},
		"new, with files":     {written: true},
		"there at the start":  {started: true},
		"a disk that is full": {broken: cluster.ErrNoCapacity, created: true},
		"a refused create":    {broken: cluster.ErrInvalid, created: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newWorld(t).node()
			kept := n.keeping()
			n.run()
			s := newStart(1)
			v := order(s, "data", 0, false).Volume
			if test.started {
				s.Volumes = []payload.Volume{v}
			}
			if test.written {
				require.NoError(t, kept.Create(t.Context(), storage.Volume{ID: v.ID, Content: v.Content}, storage.Origin{}))
				place, err := kept.Find(t.Context(), v.ID)
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(filepath.Join(place.Directory, "file"), nil, 0o600))
			}
			n.send(ssntp.Start, n.id.String(), s)
			n.becomes(s.Instance, cluster.Active)
			creates := func() int {
				n.driver.mu.Lock()
				defer n.driver.mu.Unlock()
				return n.driver.calls["create"]
			}
			n.stop()
			before := creates()
			n.driver.broken[s.Name] = test.broken
			n.run()
			n.send(ssntp.Delete, n.id.String(), payload.Delete{Instance: s.Instance, Generation: 1, Volumes: []payload.Volume{v}})
			if test.broken == cluster.ErrNoCapacity {
				// It waits with its files, and the next launcher goes on without a new command.
				n.eventually("a reason", func() bool { return n.states[s.Instance].Reason != "" })
				n.stop()
				if n.driver.read(s.Instance).Generation != 1 {
					t.Fatal("the carrier was deleted before the copy")
				}
				delete(n.driver.broken, s.Name)
				before = creates()
				n.run()
			}
			gone := n.becomes(s.Instance, cluster.Gone)
			if created := creates() > before; created != test.created {
				t.Errorf("created again: %t, want %t", created, test.created)
			}
			if _, err := kept.Find(t.Context(), v.ID); err != nil || !slices.Equal(gone.Volumes, []string{v.ID}) {
				t.Errorf("the volume: %v; reported as used: %v", err, gone.Volumes)
			}
		})
	}
}

// A volume that was detached from a failed instance may hold another instance's data by now.
func TestDeleteSparesDetachedVolumes(t *testing.T) {
	n := newWorld(t).node()
	kept := n.keeping()
	s := newStart(1)
	attached, detached := order(s, "attached", 0, false).Volume, order(s, "detached", 0, false).Volume
	s.Volumes = []payload.Volume{attached, detached}
	n.driver.broken[s.Name] = cluster.ErrInvalid
	n.run()
	n.send(ssntp.Start, n.id.String(), s)
	n.becomes(s.Instance, cluster.Failed)
	n.send(ssntp.Delete, n.id.String(), payload.Delete{Instance: s.Instance, Generation: 1, Listed: true, Unused: []string{attached.ID}})
	n.becomes(s.Instance, cluster.Gone)
	if _, err := kept.Find(t.Context(), attached.ID); err == nil {
		t.Error("the unused volume is still there")
	}
	_, err := kept.Find(t.Context(), detached.ID)
	require.NoError(t, err)
}
