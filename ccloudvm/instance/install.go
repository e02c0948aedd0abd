package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// worthCaching is how long an install must take, with hardware virtualisation, for a layer to pay.
const worthCaching = 500 * time.Millisecond

// KeepInstall makes a layer of a new instance in which only the project's install commands have
// run, for as long as took. If that fails there is simply no layer, and the report says why. An
// error means that the guest cannot continue.
func (m *Manager) KeepInstall(ctx context.Context, name, consumer string, install layer.Install, took time.Duration, report Report) error {
	held, r, err := m.Layout.Take(ctx, name, "up")
	if err != nil {
		return err
	}
	defer held.Release()
	d, layers := &Draft{Record: r, m: m}, m.Layout.Layers().Usable()
	find := func(name string) *layer.Layer {
		if at := slices.IndexFunc(layers, func(l layer.Layer) bool { return l.Name == name }); at >= 0 {
			return &layers[at]
		}
		return nil
	}
	run, _ := d.Run()
	shape, err := d.Shape(run.Accelerator)
	setUp := find(r.Layer)
	worth := took >= run.Stretch(worthCaching)
	if had := setUp; had != nil && had.Install != nil {
		worth = worth && had.Install.Locks != install.Locks || !had.Fits(shape, r.Spec.VM.DiskGiB)
		setUp = find(had.Below)
	}
	if err != nil || shape == "" || setUp == nil || !worth || exists(d.file(state.VisitedFile)) {
		return nil
	}
	report.say(Message, "%s: caching the installed dependencies", name)
	l := &layer.Layer{
		Key: install.Key(setUp.Key), Workload: r.Workload + " with dependencies", Install: &install,
		Inputs: setUp.Inputs, SetUp: setUp.SetUp, User: setUp.User, Private: cmp.Or(setUp.Private, install.Private),
		Memory: &layer.Memory{Shape: shape, Accelerator: run.Accelerator, Lease: Lease(r)},
	}
	l.Serve(consumer)
	err = d.checkpointLayer(ctx, l)
	switch {
	case errors.Is(err, errCannotProceed):
		return ccloudvm.HostError("cannot cache the dependencies in "+name, err)
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		report.say(Message, "%s: the dependencies are not cached: %v", name, err)
	}
	m.sweepLayers(ctx)
	return nil
}

func (m *Manager) sweepLayers(ctx context.Context) {
	if err := m.Disks().SweepLayers(ctx); err != nil {
		m.Log.Debug("unused layers were not removed", "err", err)
	}
}

// NoteVisit records that the user is about to work in a guest, which must then not become a layer.
func (m *Manager) NoteVisit(name string) {
	_ = os.WriteFile(m.Layout.File(name, state.VisitedFile), nil, 0o600) // a full disk has no room for a layer either
}

// Lease stands for the options of an instance's DHCP lease.
func Lease(r *state.Record) string { return fmt.Sprint(r.SearchDomains) }
