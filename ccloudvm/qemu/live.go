package qemu

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// ErrNoForward means that the machine has no such forward.
var ErrNoForward = errors.New("no such forward")

// AddForward forwards a host port to the machine's first network device.
func (m *Monitor) AddForward(ctx context.Context, f Forward) error {
	return m.forward(ctx, "hostfwd_add net0 "+f.option())
}

// RemoveForward closes the host port, and leaves its connections open. It returns [ErrNoForward] if
// the port is not forwarded.
func (m *Monitor) RemoveForward(ctx context.Context, f Forward) error {
	rule, _, _ := strings.Cut(f.option(), "-")
	return m.forward(ctx, "hostfwd_remove net0 "+rule)
}

// forward runs an HMP command, because QMP has none for forwards. HMP reports errors as text.
func (m *Monitor) forward(ctx context.Context, command string) error {
	said, err := m.HMP(ctx, command)
	switch said = strings.TrimSpace(said); {
	case err != nil || said == "" || strings.HasSuffix(said, " removed"):
		return err
	case strings.HasSuffix(said, " not found"):
		return fmt.Errorf("%w: %s", ErrNoForward, said)
	}
	return errors.New(said)
}

func (f Forward) option() string {
	return fmt.Sprintf("%s:%s:%d-:%d", f.protocol(), f.Host.Addr(), f.Host.Port(), f.Guest)
}

// Resize changes the size of a disk, which the guest sees at once. A disk without an ID is called
// disk0, disk1 and so on.
func (m *Monitor) Resize(ctx context.Context, disk string, bytes int64) error {
	node, err := m.written(ctx, disk)
	if err != nil {
		return err
	}
	return m.Execute(ctx, "block_resize", map[string]any{"node-name": node, "size": bytes}, nil)
}

// Grow resizes a disk to at least the given size, and notifies the guest even if the disk was
// already large enough. It returns false if the machine has no such disk.
func (m *Monitor) Grow(ctx context.Context, disk string, bytes int64) (bool, error) {
	sizes, err := m.sizes(ctx)
	if size, has := sizes[disk]; has {
		return true, m.Resize(ctx, disk, max(bytes, size))
	}
	return false, err
}

// sizes returns the virtual sizes of the block nodes, by name.
func (m *Monitor) sizes(ctx context.Context) (map[string]int64, error) {
	var nodes []struct {
		Name  string `json:"node-name"`
		Image struct {
			Size int64 `json:"virtual-size"`
		}
	}
	if err := m.Execute(ctx, "query-named-block-nodes", map[string]any{"flat": true}, &nodes); err != nil {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, node := range nodes {
		sizes[node.Name] = node.Image.Size
	}
	return sizes, nil
}

// SnapshotDisk keeps what a disk holds now inside its qcow2 image.
func (m *Monitor) SnapshotDisk(ctx context.Context, disk, name string) error {
	return m.onSnapshot(ctx, "blockdev-snapshot-internal-sync", disk, name)
}

// DropSnapshot removes a snapshot from the image of a disk.
func (m *Monitor) DropSnapshot(ctx context.Context, disk, name string) error {
	return m.onSnapshot(ctx, "blockdev-snapshot-delete-internal-sync", disk, name)
}

func (m *Monitor) onSnapshot(ctx context.Context, command, disk, name string) error {
	node, err := m.written(ctx, disk)
	if err != nil {
		return err
	}
	return m.Execute(ctx, command, map[string]any{"device": node, "name": name}, nil)
}
