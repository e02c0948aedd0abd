package vm

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/disk"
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
	if disk.IsBlank(c.File(diskFile)) {
		return nil, nil
	}
	root := storage.Remains{Role: cluster.PartRootDisk, Files: []storage.RemainingFile{{Path: c.File(diskFile), Kind: storage.RemainingDisk}}}
	if !c.standalone() {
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
	return []storage.Remains{variables, root}, nil // the disk is last, because a retry keeps nothing once it has moved
}

// Annex implements driver.Relinquisher.
func (d *Driver) Annex(context.Context) (string, error) {
	annex := filepath.Join(filepath.Dir(d.config.Instances), "trash")
	return annex, os.MkdirAll(annex, 0o700)
}
