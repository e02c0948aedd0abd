// Package space measures the data of a node's tenants, and keeps one tenant from filling a disk for
// the others. When a disk is short of space, it frees caches, and then stops the writers of data
// that has outgrown its size and keeps growing. It erases no tenant's data. Start reading at
// [Monitor.Run].
package space

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/storage/trash"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Data is a volume, or everything that an instance stores outside its volumes.
type Data struct {
	ID, Name string
	Volume   bool
	Tenant   string // empty for a detached volume
	SizeMiB  int64  // as declared
	Bounded  bool   // it is a VM's disk, which cannot outgrow its size
	Writers  []Writer
	Parts    []Part
}

// Writer is a running instance that can write to some data.
type Writer struct {
	Instance   string
	Generation uint64
}

// Part is a file or a tree on one disk.
type Part struct {
	Path   string
	Copied bool  // backups include it
	Hidden int64 // bytes that walking Path does not find, such as deleted files that are open
}

// Node is what a monitor needs of its launcher.
type Node interface {
	// Disks returns a directory on each disk that instances write to.
	Disks(ctx context.Context) []string
	// Data lists the data. If thorough is set, it includes deleted files that are still open.
	Data(ctx context.Context, thorough bool) []*Data
	// Directories says what the node's directories hold, by path. They may be nested.
	Directories(ctx context.Context) map[string]string
	// TrimImages removes unused copies of uploaded images while short returns true for their path.
	TrimImages(short func(path string) bool)
	// CollectImages is like TrimImages, but for the images that the engine has pulled.
	CollectImages(ctx context.Context, short func(path string) bool)
	// Stop stops the writers of outgrown data.
	Stop(data *Data, usedMiB int64)
}

// Copies are the staging copies of backups, which are a cache on the disk of the volumes.
type Copies interface {
	Staging() []string // lists their directories
	DropStaging()
}

// Monitor watches the disks of one node. Only Trash may be nil.
type Monitor struct {
	Node    Node
	Volumes string // their directory
	Copies  Copies
	Trash   *trash.Trash

	latest    atomic.Pointer[survey]
	contents  atomic.Pointer[string]
	collected time.Time // when images were last collected
}

// survey is one measurement of all data. It does not change once it is published.
type survey struct {
	disks      map[uint64]*finding // by device
	stagingMiB *int64
}

const (
	fastestWrites = 2 * gib // per second; it sets the interval between checks of the free space
	minPoll       = 200 * time.Millisecond
	maxPoll       = 10 * time.Second
	collectEvery  = 10 * time.Second
)

// rest returns the pause after a survey while the free space changes little.
func rest(cost time.Duration) time.Duration { return min(max(300*cost, 30*time.Second), time.Hour) }

// Run works until ctx ends. A survey reads every inode, so between surveys it only polls the free
// space.
func (m *Monitor) Run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { m.watchContents(ctx) })
	for {
		m.Node.TrimImages(func(path string) bool { return diskAt(path).filling() }) // a cache must not cause a warning
		began := time.Now()
		s := m.measure(ctx)
		if ctx.Err() != nil {
			return
		}
		cost := time.Since(began)
		m.latest.Store(s)
		m.relieve(ctx, s)
		s.awaitChange(ctx, cost)
	}
}

// awaitChange blocks until the next survey is due. Surveys take at most half of the time.
func (s *survey) awaitChange(ctx context.Context, cost time.Duration) {
	poll := maxPoll
	for _, f := range s.disks {
		poll = min(poll, time.Duration(f.step()/fastestWrites)*time.Second)
	}
	due := time.Now().Add(rest(cost))
	for pause := cost; wait.Sleep(ctx, max(pause, minPoll)) == nil && time.Now().Before(due); pause = poll {
		for _, f := range s.disks {
			if change := diskAt(f.Path).room() - f.room(); max(change, -change) > f.step() {
				return
			}
		}
	}
}

func (m *Monitor) measure(ctx context.Context) *survey {
	s, thorough := &survey{disks: map[uint64]*finding{}}, false
	for _, path := range append([]string{m.Volumes}, m.Node.Disks(ctx)...) {
		thorough = s.on(path).filling() || thorough
	}
	for _, kept := range m.Trash.List() {
		f := s.on(kept.Disk)
		f.deleted[kept.Tenant] = append(f.deleted[kept.Tenant], kept.Directories...)
	}
	var copied int64
	for _, data := range m.Node.Data(ctx, thorough) {
		for _, part := range data.Parts {
			f := s.on(part.Path)
			if f.pieces[data.ID] == nil {
				f.pieces[data.ID] = &piece{Data: data}
			}
			p, bytes := f.pieces[data.ID], sizeOf(ctx, part.Path)
			if p.used += bytes + part.Hidden; part.Copied {
				p.copied, copied = p.copied+bytes, copied+bytes
			}
		}
	}
	s.stagingMiB = m.stagingRoom(ctx, s.on(m.Volumes), copied)
	delete(s.disks, 0) // the paths that do not exist
	for device, f := range s.disks {
		f.compare(m.last().disks[device])
	}
	return s
}

func sizeOf(ctx context.Context, paths ...string) int64 {
	bytes, _ := usage.Occupied(ctx, paths...) // files below usage.MaxDepth are not counted
	return bytes
}

// on returns the finding for the disk of a path.
func (s *survey) on(path string) *finding {
	device := usage.Device(path)
	if s.disks[device] == nil {
		s.disks[device] = &finding{disk: diskAt(path), pieces: map[string]*piece{}, deleted: map[string][]string{}}
	}
	return s.disks[device]
}

func (m *Monitor) last() survey {
	if m == nil || m.latest.Load() == nil {
		return survey{}
	}
	return *m.latest.Load()
}

// stagingRoom returns the MiB available for a backup's staging copy, including the space of earlier
// copies and deleted data, which it may erase. It returns nil if all data fits easily.
func (m *Monitor) stagingRoom(ctx context.Context, f *finding, copied int64) *int64 {
	room := f.Free - usage.Reserve(f.Size)
	if room >= 2*copied || sharesBlocks(f.Path) {
		return nil
	}
	room += sizeOf(ctx, m.Copies.Staging()...)
	for _, directories := range f.deleted {
		room += sizeOf(ctx, directories...)
	}
	return new(max(0, room/mib))
}

// relieve frees caches on the disks that are short of space, and stops a culprit if that is not
// enough.
func (m *Monitor) relieve(ctx context.Context, s *survey) {
	for device, f := range s.disks {
		culprit := f.culprit(func(directories []string) int64 { return sizeOf(ctx, directories...) })
		if culprit != nil || f.short() && time.Since(m.collected) > collectEvery {
			m.Node.CollectImages(ctx, Short)
			m.collected = time.Now()
		}
		if culprit == nil {
			continue
		}
		if device == usage.Device(m.Volumes) && Short(f.Path) {
			m.Copies.DropStaging()
		}
		if Short(f.Path) && ctx.Err() == nil {
			m.Node.Stop(culprit.Data, mebibytes(culprit.used))
		}
	}
}

// FreeCaches removes what can be fetched or copied again from the disk of a path, cheapest first,
// while short returns true.
func (m *Monitor) FreeCaches(ctx context.Context, path string, short func() bool) {
	helps := func(cache string) bool { return usage.Device(cache) == usage.Device(path) && short() }
	m.Node.TrimImages(helps)
	if short() {
		m.Node.CollectImages(ctx, helps)
	}
	if helps(m.Volumes) {
		m.Copies.DropStaging()
	}
}

// Protects reports whether a tenant's deleted data must be kept, because another tenant is causing
// the disk's shortage. Until a survey has examined a shortage, all tenants are protected.
func (m *Monitor) Protects(disk, tenant string) bool {
	f := m.last().disks[usage.Device(disk)]
	if f == nil || !f.short() {
		return Short(disk)
	}
	return f.protects(tenant)
}
