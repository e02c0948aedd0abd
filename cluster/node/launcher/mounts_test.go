package launcher_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// mountingStore simulates one file system in Ceph.
type mountingStore struct {
	sharedStore
	directory string
	mount     storage.Mount
	cutOff    bool
}

func (s *mountingStore) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *mountingStore) Probe(context.Context) (err error) {
	s.set(func() {
		if s.cutOff {
			err = fmt.Errorf("%w: cannot reach Ceph", cluster.ErrUnavailable)
		}
	})
	return err
}

func (s *mountingStore) Find(ctx context.Context, id string) (storage.Place, error) {
	return storage.Place{Directory: s.directory}, cmp.Or(s.Probe(ctx), s.do("find", id, func() error { return nil }))
}

func (s *mountingStore) Mount(_ context.Context, id string, _ uint64, user string) (storage.Place, error) {
	return storage.Place{Directory: s.directory}, s.do("mount", id, func() error { s.mount.ID, s.mount.Users = id, []string{user}; return nil })
}

func (s *mountingStore) Unmount(ctx context.Context, _, _ string) (err error) {
	err = s.Probe(ctx)
	s.set(func() {
		if s.said = append(s.said, "unmount"); err != nil {
			return
		}
		if s.mount.Broken {
			err = storage.ErrWritesLost
		}
		s.mount = storage.Mount{}
	})
	return err
}

func (s *mountingStore) Mounts() (all []storage.Mount) {
	s.set(func() {
		if s.mount.ID != "" {
			all = append(all, s.mount)
		}
	})
	return all
}

func (*mountingStore) CheckMounts()                   {}
func (*mountingStore) Writable(context.Context) error { return nil }

// withMount starts an instance with a file system in Ceph.
func withMount(t *testing.T, onExit cluster.ExitPolicy) (*node, *mountingStore, payload.Start) {
	t.Parallel()
	n := newWorld(t).node()
	store := &mountingStore{sharedStore: sharedStore{tokens: map[string]uint64{}}, directory: t.TempDir()}
	n.config = func(c *launcher.Config) { c.Ceph = store }
	n.run()
	s := startWithVolume(1, 5)
	s.Spec.OnExit, s.Volumes[0].Content, s.Volumes[0].Target = onExit, cluster.ContentFiles, "/data"
	n.send(ssntp.Start, n.id.String(), s)
	n.becomes(s.Instance, cluster.Active)
	return n, store, s
}

func TestNoEndIsReportedBeforeTheFlush(t *testing.T) {
	for _, c := range []struct {
		name string
		end  func(n *node, id string)
		want cluster.State
	}{
		{"stop", func(n *node, id string) { n.send(ssntp.Stop, n.id.String(), payload.Stop{Instance: id, Generation: 1}) }, cluster.Stopped},
		{"delete", func(n *node, id string) {
			n.send(ssntp.Delete, n.id.String(), payload.Delete{Instance: id, Generation: 1})
		}, cluster.Gone},
		{"exit", func(n *node, id string) { require.NoError(n, n.driver.end(id, 0, false)) }, cluster.Exited},
		{"exit without a launcher", func(n *node, id string) {
			n.stop()
			require.NoError(n, n.driver.end(id, 0, false))
			n.run()
		}, cluster.Exited},
	} {
		t.Run(c.name, func(t *testing.T) {
			n, store, s := withMount(t, "")
			store.set(func() { store.cutOff, store.mount.Stalled = true, time.Minute })
			c.end(n, s.Instance)
			n.eventually("the reason", func() bool { return n.states[s.Instance].Cause == cluster.CauseStorage })
			if report := n.state(s.Instance); report.State == c.want || !strings.Contains(report.Reason, "cannot reach Ceph") {
				t.Errorf("while the volume hangs: %+v", report)
			}
			store.set(func() { store.cutOff = false })
			if n.becomes(s.Instance, c.want); len(store.Mounts()) > 0 || store.count("fence")+store.count("delete") > 0 {
				t.Errorf("mounts: %+v; calls: %v", store.Mounts(), store.said)
			}
		})
	}
}

func TestBrokenMountRestartsItsUser(t *testing.T) {
	n, store, s := withMount(t, "")
	store.set(func() { store.mount.Broken = true })
	n.eventually("a restart on a new mount", func() bool {
		return n.states[s.Instance].Restarts == 1 && n.states[s.Instance].State == cluster.Active && store.count("mount") == 2
	})
}

func TestJobFailsIfItsWritesAreLost(t *testing.T) {
	n, store, s := withMount(t, cluster.RunOnce)
	store.set(func() { store.mount.Broken = true })
	require.NoError(t, n.driver.end(s.Instance, 0, false))
	n.becomes(s.Instance, cluster.Failed)
}

func TestRestartDoesNotRecreateAMissingImage(t *testing.T) {
	n, store, s := withMount(t, "")
	store.set(func() { clear(store.tokens) })
	require.NoError(t, n.driver.end(s.Instance, 137, true))
	if report := n.becomes(s.Instance, cluster.Failed); store.count("create") != 1 || !strings.Contains(report.Reason, "no image of it in Ceph") {
		t.Errorf("%+v after %v", report, store.said)
	}
}

func TestNoPortWithoutTheMount(t *testing.T) {
	n, store, s := withMount(t, "")
	store.set(func() { store.cutOff, store.mount = true, storage.Mount{} })
	require.NoError(t, n.driver.end(s.Instance, 137, true))
	n.eventually("a start that waits for Ceph without a port", func() bool {
		return n.states[s.Instance].Cause == cluster.CauseStorage && n.network.ports() == 0
	})
	store.set(func() { store.cutOff = false })
	if n.becomes(s.Instance, cluster.Active); n.network.ports() != 1 {
		t.Errorf("it runs with %d ports", n.network.ports())
	}
}
