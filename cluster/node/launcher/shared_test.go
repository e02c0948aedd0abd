package launcher_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/ssntp"
)

// storingDriver takes disks for its instances.
type storingDriver struct{ *fileDriver }

func (storingDriver) Stores(content cluster.VolumeContent) bool {
	return content == cluster.ContentDisk
}

// sharedStore keeps volumes that other nodes reach, too: their tokens are those that are fenced
// with.
type sharedStore struct {
	mu     sync.Mutex
	tokens map[string]uint64
	said   []string
}

func (s *sharedStore) do(call, id string, then func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.said = append(s.said, call)
	if _, there := s.tokens[id]; !there && call != "create" {
		return fmt.Errorf("volume %s: %w", id, cluster.ErrNotFound)
	}
	return then()
}

func (s *sharedStore) Create(_ context.Context, v storage.Volume, _ storage.Origin) error {
	return s.do("create", v.ID, func() error { s.tokens[v.ID] = 0; return nil })
}

func (s *sharedStore) Find(_ context.Context, id string) (storage.Place, error) {
	return storage.Place{RBD: storage.RBD{Configuration: "/c", Pool: "p", Image: id, User: "u", Key: "k"}}, s.do("find", id, func() error { return nil })
}

func (s *sharedStore) Delete(_ context.Context, id string) error {
	return s.do("delete", id, func() error { delete(s.tokens, id); return nil })
}

func (s *sharedStore) List(context.Context) ([]string, error) { return nil, nil }

func (s *sharedStore) Fence(_ context.Context, id string, signal uint64) error {
	return s.do("fence", id, func() error {
		if signal < s.tokens[id] {
			return fmt.Errorf("%w: a newer one has it", cluster.ErrConflict)
		}
		s.tokens[id] = signal
		return nil
	})
}

func (s *sharedStore) Confirm(_ context.Context, id string, token uint64) error {
	return s.do("confirm", id, func() error {
		if token < s.tokens[id] {
			return fmt.Errorf("%w: a newer one has it", cluster.ErrConflict)
		}
		return nil
	})
}

func (s *sharedStore) count(call string) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.said {
		if one == call {
			n++
		}
	}
	return n
}

// withShared is a node with a driver that takes disks, and a store of shared ones.
func withShared(w *world) (*node, *sharedStore) {
	n, store := w.node(), &sharedStore{tokens: map[string]uint64{}}
	n.drivers = []driver.Driver{storingDriver{n.driver}}
	n.config = func(c *launcher.Config) { c.Ceph = store }
	n.run()
	return n, store
}

func startWithVolume(generation, signal uint64) payload.Start {
	s := newStart(generation)
	s.Volumes = []payload.Volume{{ID: uuid.NewString(), Name: "data", Content: cluster.ContentDisk, SizeMiB: 1, Storage: cluster.StorageCeph, Token: signal}}
	return s
}

// TestSharedVolumesAreTakenOver: before an instance runs and at no other time; where a newer one
// has it, it does not run, and leaves the volume alone.
func TestSharedVolumesAreTakenOver(t *testing.T) {
	w := newWorld(t)
	n, store := withShared(w)
	s := startWithVolume(1, 5)
	w.send(ssntp.Start, n.id.String(), s)
	w.becomes(s.Instance, cluster.Active)
	if want := []string{"find", "create", "find", "fence"}; !slices.Equal(store.said, want) {
		t.Errorf("the store was asked to %v, want %v", store.said, want)
	}
	n.stop()
	n.run() // it goes on: nobody may cut it off
	w.send(ssntp.Start, n.id.String(), s)
	w.becomes(s.Instance, cluster.Active)
	if got := store.count("fence"); got != 1 {
		t.Errorf("taken over %d times, want once", got)
	}

	late := startWithVolume(1, 7)
	store.mu.Lock()
	store.tokens[late.Volumes[0].ID] = 8
	store.mu.Unlock()
	w.send(ssntp.Start, n.id.String(), late)
	if report := w.becomes(late.Instance, cluster.Failed); !strings.Contains(report.Reason, "a newer one has it") {
		t.Errorf("failed: %+v", report)
	}
	if status := n.driver.read(late.Instance); status.Condition == driver.Running {
		t.Error("it runs")
	}
	w.send(ssntp.Delete, n.id.String(), payload.Delete{Instance: late.Instance, Generation: 1})
	w.becomes(late.Instance, cluster.Gone)
	if got := store.count("delete"); got != 0 {
		t.Errorf("deleted %d volumes, want none", got)
	}
}

// TestSharedVolumesOfARunningInstance: one is taken over before the instance gets it, and not
// again, also by a launcher that does not know that it has it; where a newer one has it, the
// instance does not get it.
func TestSharedVolumesOfARunningInstance(t *testing.T) {
	w := newWorld(t)
	n, store := withShared(w)
	s := newStart(1)
	w.send(ssntp.Start, n.id.String(), s)
	w.becomes(s.Instance, cluster.Active)
	change := func(name string, revision, signal uint64, detach bool) payload.VolumeOrder {
		o := order(s, name, revision, detach)
		o.Volume.Content, o.Volume.Target, o.Volume.Storage, o.Volume.Token = cluster.ContentDisk, "", cluster.StorageCeph, signal
		return o
	}
	n.settles(change("data", 1, 5, false), cluster.VolumeAttached)
	n.settles(change("data", 2, 5, false), cluster.VolumeAttached)
	n.wantVolumes(s, "data")
	if want := []string{"find", "create", "find", "fence", "find"}; !slices.Equal(store.said, want) {
		t.Errorf("the store was asked to %v, want %v", store.said, want)
	}
	late := change("late", 1, 7, false)
	store.mu.Lock()
	store.tokens[late.Volume.ID] = 8
	store.mu.Unlock()
	if report := n.settles(late, cluster.VolumeFailed); !strings.Contains(report.Reason, "a newer one has it") {
		t.Errorf("refused: %+v", report)
	}
	n.settles(change("data", 3, 5, true), cluster.VolumeAvailable)
	n.wantVolumes(s)
	if got := store.count("fence"); got != 2 {
		t.Errorf("taken over %d times, want twice", got)
	}
}

// probedStore is a store that the node may not reach.
type probedStore struct {
	*sharedStore
	trouble atomic.Pointer[error]
}

func (s *probedStore) Probe(context.Context) error {
	if trouble := s.trouble.Load(); trouble != nil {
		return *trouble
	}
	return nil
}

// TestSharedStorageIsReported: a node says why it does not reach Ceph, and that it does after all.
func TestSharedStorageIsReported(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	store := &probedStore{sharedStore: &sharedStore{tokens: map[string]uint64{}}}
	trouble := errors.New("no monitor answers")
	store.trouble.Store(&trouble)
	n.config = func(c *launcher.Config) { c.Ceph, c.TimeScale = store, 0.02 }
	n.run()
	says := func(unreached string, storages ...cluster.Storage) {
		t.Helper()
		n.eventually("that it is reached", func() bool {
			return n.told.Unreached == unreached && slices.Equal(n.told.Storages, storages)
		})
	}
	says("no monitor answers")
	store.trouble.Store(nil)
	says("", cluster.StorageCeph)
}

// TestVolumesInUnknownStorage: one sentence says what the node lacks.
func TestVolumesInUnknownStorage(t *testing.T) {
	w := newWorld(t)
	n := w.node()
	n.drivers = []driver.Driver{storingDriver{n.driver}}
	n.run()
	for where, says := range map[cluster.Storage]string{cluster.StorageCeph: "storage.ceph", cluster.StorageLocal: "does not store volumes", "tape": `"tape"`} {
		s := startWithVolume(1, 1)
		s.Volumes[0].Storage = where
		w.send(ssntp.Start, n.id.String(), s)
		if report := w.becomes(s.Instance, cluster.Failed); !strings.Contains(report.Reason, says) {
			t.Errorf("%s: %+v", where, report)
		}
	}
}

// overtakenDriver lets another node fence all volumes just before each confirmation.
type overtakenDriver struct {
	storingDriver
	store *sharedStore
}

func (d overtakenDriver) overtake(ctx context.Context, confirm func(context.Context) error) error {
	if confirm == nil {
		return nil
	}
	d.store.mu.Lock()
	for id := range d.store.tokens {
		d.store.tokens[id]++
	}
	d.store.mu.Unlock()
	return confirm(ctx)
}

func (d overtakenDriver) StartConfirmed(ctx context.Context, id string, confirm func(context.Context) error) error {
	if err := d.overtake(ctx, confirm); err != nil {
		return err
	}
	return d.Start(ctx, id)
}

func (d overtakenDriver) AttachConfirmed(ctx context.Context, id string, v driver.Volume, confirm func(context.Context) error) error {
	if err := d.overtake(ctx, confirm); err != nil {
		return err
	}
	return d.Attach(ctx, id, v)
}

func TestTokensAreConfirmedAfterVolumesAreOpened(t *testing.T) {
	w := newWorld(t)
	n, store := w.node(), &sharedStore{tokens: map[string]uint64{}}
	n.drivers = []driver.Driver{overtakenDriver{storingDriver{n.driver}, store}}
	n.config = func(c *launcher.Config) { c.Ceph = store }
	n.run()
	writer, reader := startWithVolume(1, 5), startWithVolume(1, 5)
	reader.Volumes[0].ReadOnly = true // Ceph does not list such a client, so it cannot be confirmed
	w.send(ssntp.Start, n.id.String(), writer)
	if report := w.becomes(writer.Instance, cluster.Failed); !strings.Contains(report.Reason, "a newer one has it") {
		t.Errorf("failed: %+v", report)
	}
	w.send(ssntp.Start, n.id.String(), reader)
	w.becomes(reader.Instance, cluster.Active)
	late := order(reader, "late", 1, false)
	late.Volume.Content, late.Volume.Target, late.Volume.Storage, late.Volume.Token = cluster.ContentDisk, "", cluster.StorageCeph, 7
	if report := n.settles(late, cluster.VolumeFailed); !strings.Contains(report.Reason, "a newer one has it") {
		t.Errorf("refused: %+v", report)
	}
}
