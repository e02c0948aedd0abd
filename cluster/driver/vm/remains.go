package vm

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/driver"
	"github.com/ciaocloud/ciao/cluster/storage"
)

var _ driver.Relinquisher = (*Driver)(nil)

// Relinquish implements driver.Relinquisher. It kills the machine, as Delete would.
func (d *Driver) Relinquish(ctx context.Context, id, _ string) ([]storage.Remains, error) {
	c := d.carrier(id)
	if !cluster.ValidID(id) || !c.Has(diskFile) {
		return nil, nil
	}
	described, err := c.describe()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // it was never created
	}
	if err := c.End(ctx, 0, d.Scaled(killWait)); err != nil {
		return nil, driver.Classify(cluster.Wrap(err, "delete the virtual machine"))
	}
	written, overlay := inspectDisk(c.File(diskFile))
	if !written {
		return nil, nil
	}
	root := storage.Remains{Role: cluster.PartRootDisk, Files: []storage.RemainingFile{{Path: c.File(diskFile), Kind: storage.RemainingDisk}}}
	if overlay {
		base := storage.RemainingQcow2Base
		if described.Base == string(cluster.FormatRaw) {
			base = storage.RemainingRawBase
		}
		root.Files = []storage.RemainingFile{{Path: c.File(baseFile), Kind: base}, {Path: c.File(diskFile), Kind: storage.RemainingOverlay}}
	}
	if !c.Has(varsFile) {
		return []storage.Remains{root}, nil
	}
	variables := storage.Remains{Role: cluster.PartVariables, Files: []storage.RemainingFile{{Path: c.File(varsFile), Kind: storage.RemainingRaw}}}
	return []storage.Remains{variables, root}, nil // the disk last, because it decides
}

// Annex implements driver.Relinquisher.
func (d *Driver) Annex(context.Context) (string, error) {
	annex := filepath.Join(filepath.Dir(d.config.Instances), "trash")
	return annex, os.MkdirAll(annex, 0o700)
}

// qcow2Header is the start of a qcow2 file (docs/interop/qcow2.txt of QEMU).
type qcow2Header struct {
	_             [8]byte
	BackingOffset uint64
	_             [20]byte
	L1Entries     uint32
	L1Offset      int64
}

// inspectDisk reports whether a qcow2 file maps any cluster, and whether it has a backing file. A
// file that cannot be read counts as written.
func inspectDisk(name string) (written, overlay bool) {
	file, err := os.Open(name)
	if err != nil {
		return true, true
	}
	defer file.Close()
	var header qcow2Header
	if binary.Read(file, binary.BigEndian, &header) != nil {
		return true, true
	}
	const maxTable = 32 << 20 // QEMU's own limit
	table, err := io.ReadAll(io.NewSectionReader(file, header.L1Offset, min(8*int64(header.L1Entries), maxTable)))
	return err != nil || slices.ContainsFunc(table, func(b byte) bool { return b != 0 }), header.BackingOffset != 0
}
