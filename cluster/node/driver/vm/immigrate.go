package vm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Immigrate implements driver.Migrator.
func (d *Driver) Immigrate(ctx context.Context, i driver.Immigration) error {
	i.Disks = slices.Clone(i.Disks)
	m := immigrant{Immigration: i, driver: d, created: map[int]bool{}}
	return driver.Classify(cluster.Wrap(m.run(ctx), "receive the virtual machine"))
}

var errSourceGone = errors.New("the connection to the source has ended")

// immigrant is the state of one Immigrate call.
type immigrant struct {
	driver.Immigration
	driver  *Driver
	control net.Conn
	relays  relays
	created map[int]bool // indexes of Disks

	// the QEMU that receives now: a helper, or the guest's
	monitor *qemu.Monitor
	helper  *helper
	open    []int // its disks, in order
	serving bool

	carrier  carrier
	host     qemu.Host // what the guest's QEMU offers
	admitted bool      // the carrier belongs to this call
}

func (m *immigrant) run(ctx context.Context) (err error) {
	if m.Blueprint != nil {
		err = m.claim(ctx)
	}
	defer func() { err = errors.Join(err, m.cleanUp(ctx, err != nil)) }()
	control, broken := m.Streams(ctx, controlStream)
	if broken != nil {
		return cmp.Or(err, broken)
	}
	m.control = control
	defer control.Close()
	defer context.AfterFunc(ctx, func() { control.Close() })()
	if err == nil {
		err = m.whileRoom(ctx, m.directories(), m.serve)
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err = driver.Classify(err); err != nil && !errors.Is(err, errSourceGone) {
		control.SetWriteDeadline(time.Now().Add(m.driver.Scaled(verdictWait)))
		// best effort: the source also fails without it
		_ = json.NewEncoder(control).Encode(answer{Failure: err.Error(), Cause: cluster.CauseOf(err), Full: errors.Is(err, cluster.ErrNoCapacity)})
	}
	return err
}

func (m *immigrant) cleanUp(ctx context.Context, failed bool) error {
	m.relays.cut()
	m.disconnect()
	if failed && m.admitted {
		return m.driver.Delete(context.WithoutCancel(ctx), m.carrier.ID)
	}
	return nil
}

func (m *immigrant) disconnect() {
	if m.helper != nil {
		m.helper.end()
	} else if m.monitor != nil {
		m.monitor.Close()
	}
	m.monitor, m.helper, m.open = nil, nil, nil
}

// directories returns those that the disks are written to.
func (m *immigrant) directories() (list []string) {
	for _, one := range m.Disks {
		list = append(list, filepath.Dir(one.To))
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// whileRoom cancels write before it fills the file system of any of the directories.
func (m *immigrant) whileRoom(ctx context.Context, directories []string, write func(context.Context) error) error {
	if len(directories) == 0 {
		return write(ctx)
	}
	return disk.WhileRoom(ctx, directories[0], func(ctx context.Context) error { return m.whileRoom(ctx, directories[1:], write) })
}

// serve carries out the source's requests until the last one.
func (m *immigrant) serve(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	requests := make(chan request)
	go func() { cancel(m.listen(ctx, requests)) }()
	for {
		var exited <-chan struct{}
		if m.monitor != nil {
			exited = m.monitor.Done()
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-exited:
			return m.whyExited(ctx)
		case r := <-requests:
			if err := m.obey(ctx, r); errors.Is(err, qemu.ErrDisconnected) {
				return m.whyExited(ctx)
			} else if err != nil {
				return cmp.Or(context.Cause(ctx), err)
			}
			if err := json.NewEncoder(m.control).Encode(answer{PinsCPU: true}); err != nil {
				return interrupted("%w: %w", errSourceGone, err)
			}
			if r.Step == stepEnd {
				return nil
			}
		}
	}
}

func (m *immigrant) listen(ctx context.Context, requests chan<- request) error {
	for decoder := json.NewDecoder(io.LimitReader(m.control, maxControlBytes)); ; {
		var next request
		if err := decoder.Decode(&next); err != nil {
			return interrupted("%w: %w", errSourceGone, err)
		}
		select {
		case requests <- next:
		case <-ctx.Done():
			return nil
		}
	}
}

func (m *immigrant) obey(ctx context.Context, r request) error {
	free, guest := m.monitor == nil, m.monitor != nil && m.helper == nil
	switch {
	case r.Step == stepReceive && free:
		return m.receive(ctx, r)
	case r.Step == stepAdmit && free && m.admitted:
		return m.admit(ctx, r)
	case r.Step == stepConnect && !free:
		return m.connect(ctx, r.Round)
	case r.Step == stepMemory && guest:
		return m.receiveMemory(ctx)
	case r.Step == stepSettle && !guest:
		return m.settle(ctx)
	case r.Step == stepEnd && guest == m.admitted && len(m.created) == len(m.Disks):
		if guest {
			return m.arrive(ctx)
		}
		return m.settle(ctx)
	}
	return fmt.Errorf("%w: the source has sent the unexpected request %.20q; run the same version of ciao on both nodes", cluster.ErrInvalid, r.Step)
}

// create creates empty disks.
func (m *immigrant) create(ctx context.Context, sizes map[int]int64) error {
	m.open = slices.Sorted(maps.Keys(sizes))
	for _, i := range m.open {
		if i < 0 || i >= len(m.Disks) || m.created[i] {
			return fmt.Errorf("%w: the source has sent a disk that is not part of the move", cluster.ErrInvalid)
		}
		m.created[i] = true
		one := m.Disks[i]
		if m.admitted && one.Role == cluster.PartVariables {
			if err := createVariables(one.To, sizes[i]); err != nil {
				return err
			}
			continue
		}
		file, err := disk.Create(one.To, sizes[i])
		if err != nil {
			return err
		}
		if err := cmp.Or(file.Close(), statefile.SyncDirectory(filepath.Dir(one.To))); err != nil {
			return err
		}
		go writeBehind(ctx, one.To)
	}
	return nil
}

func (m *immigrant) receive(ctx context.Context, r request) (err error) {
	if err := m.create(ctx, r.Sizes); err != nil || len(m.open) == 0 {
		return err
	}
	var disks []qemu.Disk
	for _, i := range m.open {
		disks = append(disks, qemu.Disk{ID: nodeOf(m.Disks[i]), Path: m.Disks[i].To, Flat: true})
	}
	if m.helper, err = m.driver.startHelper(ctx, qemu.TCG, disks); err == nil {
		m.monitor = m.helper.Monitor
	}
	return err
}

// connect serves the open disks on new streams. No write from an earlier stream can land later.
func (m *immigrant) connect(ctx context.Context, round int) error {
	m.relays.cut()
	if err := m.stopServing(ctx); err != nil {
		return err
	}
	listener, conns, err := privateSocket(len(m.open))
	if err != nil {
		return err
	}
	defer listener.Close()
	var nodes []string
	for n, i := range m.open {
		var stream net.Conn
		if err == nil {
			stream, err = m.Streams(ctx, diskStream(round, i))
		}
		if err != nil {
			conns[n].Close()
			continue
		}
		m.relays.join(conns[n], stream, true)
		nodes = append(nodes, nodeOf(m.Disks[i]))
	}
	if err != nil {
		return err
	}
	m.serving = true
	return m.monitor.ServeDisks(ctx, listener, nodes)
}

func (m *immigrant) stopServing(ctx context.Context) error {
	if !m.serving {
		return nil
	}
	m.serving = false
	return m.monitor.StopServing(ctx)
}

// settle ends the helper, and makes its disks durable.
func (m *immigrant) settle(ctx context.Context) error {
	if m.helper == nil {
		return nil
	}
	if err := m.stopServing(ctx); err != nil {
		return err
	}
	if err := m.helper.quit(ctx); err != nil {
		return err
	}
	defer m.disconnect()
	return m.syncDisks()
}

func (m *immigrant) syncDisks() error {
	for _, i := range m.open {
		if err := syncFile(m.Disks[i].To); err != nil {
			return err
		}
	}
	return nil
}
