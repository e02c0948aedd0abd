package launcher

import (
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/launcher/space"
)

// Stop kills the writers of outgrown data and marks them as failed. It skips instances that are
// busy with another operation; a later survey retries them.
func (h spaceHost) Stop(data *space.Data, usedMiB int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range data.Writers {
		if o := h.owners[w.Instance]; o != nil {
			o.box.put(event{calls: []func(){func() { o.stopOutgrown(w.Generation, data, usedMiB) }}})
		}
	}
}

func (o *owner) stopOutgrown(generation uint64, data *space.Data, usedMiB int64) {
	m := &o.machine
	runs := m.generation == generation && (m.state() == cluster.Active || m.state() == cluster.Starting)
	if !runs || m.frozen || m.running != idle && m.running != look {
		return
	}
	reason := outgrownReason(o.record.Name, m.once(), data, usedMiB)
	o.launcher.logger.Warn("stopping an instance that is filling the disk", "instance", o.id, "reason", reason)
	m.cause = cluster.CauseOutgrown
	o.act(o.launcher.life, m.fail(reason, false))
}

func outgrownReason(instance string, once bool, data *space.Data, usedMiB int64) string {
	what := fmt.Sprintf("it uses %d MiB outside volumes, and its disk_mib is %d", usedMiB, data.SizeMiB)
	grow := "raise its disk_mib"
	if data.Volume {
		what = fmt.Sprintf("volume %s uses %d MiB, and its size is %d MiB", data.Name, usedMiB, data.SizeMiB)
		grow = "grow the volume"
	}
	remedy := fmt.Sprintf("run `ciao start instance %s` and delete files, or %s before you start it", instance, grow)
	if once {
		remedy = "write less or " + grow + ", and run its job again"
	}
	return "it was filling its node's disk: " + what + "; its data is kept; " + remedy
}

// noteVolumeSize records that a volume has grown since the starts of its instances.
func (l *Launcher) noteVolumeSize(grown payload.Volume) {
	outdated := func(v payload.Volume) bool { return v.ID == grown.ID && v.SizeMiB < grown.SizeMiB }
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, o := range l.owners {
		if !slices.ContainsFunc(o.volumes, outdated) {
			continue
		}
		o.box.put(event{calls: []func(){func() {
			if o.machine.want == cluster.WantDeleted {
				return
			}
			o.record.Volumes = slices.Clone(o.record.Volumes)
			for k, v := range o.record.Volumes {
				if outdated(v) {
					o.record.Volumes[k].SizeMiB = grown.SizeMiB
				}
			}
			o.needs(o.record)
			_ = l.records.save(&o.record, true) // if this fails, a controller resends the size after a restart
		}}})
	}
}

// addSpace adds the last measurement to a sample. It includes the declared size of each attached
// volume, even if unmeasured, so that a controller corrects a stale size before it causes a stop.
func (l *Launcher) addSpace(sample *cluster.NodeStatistics) {
	if sample.Space = l.space.Report(); sample.Space.Volumes == nil {
		return
	}
	for k, i := range sample.Instances {
		if use, measured := sample.Space.Instances[i.Instance]; measured && i.DiskMiB < 0 {
			sample.Instances[k].DiskMiB = use.UsedMiB
		}
	}
	for _, m := range l.mounts() {
		if len(sample.Space.Volumes) < space.MaxReported {
			sample.Space.Volumes[m.ID] = cluster.DataUse{UsedMiB: m.UsedMiB}
		}
	}
	for _, r := range (spaceHost{l}).residents() {
		for _, v := range r.volumes {
			use, measured := sample.Space.Volumes[v.ID]
			if v.Content == cluster.ContentFiles && (measured || len(sample.Space.Volumes) < space.MaxReported) {
				use.SizeMiB = max(use.SizeMiB, v.SizeMiB)
				sample.Space.Volumes[v.ID] = use
			}
		}
	}
}
