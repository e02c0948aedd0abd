package qemu

import (
	"context"
	"errors"
	"slices"
)

// overlaySuffix is appended to a disk's node name for an overlay that was added at run time.
const overlaySuffix = "-overlay"

// OverlayDisk redirects a running machine's writes to the empty overlay at path. The disk's image
// becomes its read-only backing file, and must keep its path while the machine runs, because QEMU
// reopens it.
//
// After a [*CommandError] the disk is unchanged; after other errors its state is unknown.
func (m *Monitor) OverlayDisk(ctx context.Context, disk, path string) error {
	overlay := disk + overlaySuffix
	if err := m.Execute(ctx, "blockdev-add", Disk{Path: path, Flat: true}.node(overlay), nil); err != nil {
		return err
	}
	err := m.Execute(ctx, "blockdev-snapshot", map[string]any{"node": disk, "overlay": overlay}, nil)
	var refused *CommandError
	if errors.As(err, &refused) {
		return errors.Join(err, m.Execute(ctx, "blockdev-del", map[string]any{"node-name": overlay}, nil))
	}
	return err
}

// written is the node of the block layer that a disk's device writes to.
func (m *Monitor) written(ctx context.Context, disk string) (string, error) {
	nodes, err := m.Nodes(ctx)
	if slices.Contains(nodes, disk+overlaySuffix) {
		disk += overlaySuffix
	}
	return disk, err
}
