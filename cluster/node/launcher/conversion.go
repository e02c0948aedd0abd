package launcher

import (
	"context"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// Convert implements movehost.Departure.
func (d *departure) Convert(ctx context.Context, volume string, to cluster.Storage, token uint64) error {
	for _, id := range d.instances {
		if o := d.launcher.ownerOf(id); o != nil {
			if err := o.call(ctx, func() error { return o.convert(volume, to, token) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// convert records a volume's new storage, and ends the present generation, whose carrier refers to
// the old copy.
func (o *owner) convert(volume string, to cluster.Storage, token uint64) error {
	m, next, changed := &o.machine, o.record, false
	next.Volumes = slices.Clone(next.Volumes)
	for k := range next.Volumes {
		if v := &next.Volumes[k]; v.ID == volume && v.Token < token {
			v.Storage, v.Token, v.Made = to, token, true
			next.Converted, changed = v.Name, true
		}
	}
	if !changed {
		return nil
	}
	stops := m.state() == cluster.Active || m.state() == cluster.Starting
	if stops {
		next.Want, next.Settled, next.Halted = cluster.WantStopped, "", false
	}
	if err := o.launcher.records.save(&next, true); err != nil {
		return driver.Classify(err)
	}
	o.record, o.kept = next, next.lasting()
	o.needs(next)
	if stops {
		o.act(o.launcher.life, m.command(cluster.WantStopped, m.generation))
	}
	return nil
}
