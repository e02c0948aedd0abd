package usecase

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// addService stores a service and its instances. No loop keeps them.
func (w *world) addService(tenant, name string, count int, ports ...cluster.PortSpec) (s cluster.Service, err error) {
	spec := containerSpec()
	spec.Ports = ports
	err = w.c.update(w.ctx, func(tx store.Tx) error {
		s = cluster.Service{ID: uuid.NewString(), Name: name, Tenant: tenant, Spec: cluster.ServiceSpec{Count: count}}
		s.Current = cluster.Revision{Number: 1, Recipe: cluster.Recipe{Name: name, Spec: spec.WithDefaults()}}
		err := state.AddService(tx, &s, 0)
		if err == nil {
			err = state.ClaimServicePorts(tx, s, w.sharedPorts)
		}
		for number := 1; number <= count && err == nil; number++ {
			err = w.c.site.AdmitMember(tx, s, cluster.Instance{Number: number, Spec: s.Current.Spec}, false)
		}
		return err
	})
	return s, err
}

// balanced is the first service that a CNCI has applied.
func (w *world) balanced() (s payload.Service) {
	w.fake.with(func() {
		for _, agent := range w.fake.agents {
			if len(agent.services) > 0 {
				s = agent.services[0]
			}
		}
	})
	return s
}

func TestBackendsAreDrained(t *testing.T) {
	stop := func(w *world) error { _, err := w.c.StopInstance(w.ctx, w.tenant.ID, "app-1"); return err }
	remove := func(w *world) error { _, err := w.c.DeleteInstance(w.ctx, w.tenant.ID, "app-1", false); return err }
	evacuate := func(w *world) error { // the reconciler moves only groups; a service replaces its other instances
		i := w.instance("app-1")
		i.Spec.Requirements.Together = "group"
		err := w.c.update(w.ctx, func(tx store.Tx) error { return state.Instances.Update(tx, i) })
		w.evacuate(i.Node, false)
		return err
	}
	const linger, limit = 500 * time.Millisecond, 5 * time.Second
	for _, c := range []struct {
		name          string
		act           func(*world) error
		deaf, restart bool // the CNCI hears nothing; the controller restarts after the request
		after         time.Duration
	}{
		{name: "stop", act: stop, after: linger},
		{name: "delete", act: remove, after: linger},
		{name: "evacuation", act: evacuate, deaf: true, after: limit},
		{name: "restart of the controller", act: stop, restart: true, after: linger},
		{name: "silent CNCI", act: stop, deaf: true, after: limit},
		{name: "silent CNCI and restart", act: remove, deaf: true, restart: true, after: limit},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				_, err := w.addService(w.tenant.ID, "app", 2)
				require.NoError(w.t, err)
				w.until("two candidates", func() bool { return len(w.balanced().Candidates) == 2 })
				w.fake.addNode(2)
				w.until("a second node", func() bool { return state.Nodes.Has(reader(w), w.fake.order[1]) })
				var sent time.Time
				id := w.instance("app-1").ID
				w.fake.with(func() {
					w.fake.drop = func(_ int, f ssntp.Frame, _ bool) bool {
						if (f.Operand == ssntp.Stop || f.Operand == ssntp.Delete) && sent.IsZero() && decoded[payload.Delete](f).Instance == id {
							sent = time.Now()
						}
						return c.deaf && f.Operand == ssntp.Configure
					}
				})
				asked := time.Now()
				require.NoError(w.t, c.act(w))
				if c.restart {
					w.restart()
				}
				w.until("the command", func() (is bool) { w.fake.with(func() { is = !sent.IsZero() }); return is })
				if waited := sent.Sub(asked); waited < c.after || waited > c.after+linger {
					w.t.Errorf("the command came after %v, want %v", waited, c.after)
				}
				if got := w.balanced().Candidates; !c.deaf && !slices.Equal(got, w.instance("app-2").Addresses[:1]) {
					w.t.Errorf("candidates: %v", got)
				}
			})
		})
	}
}

func TestPortsAndExternalIPsOfAService(t *testing.T) {
	inWorld(t, func(w *world) {
		named := cluster.PortSpec{Port: 80, Published: 8080}
		s, err := w.addService(w.tenant.ID, "app", 2, named, cluster.PortSpec{Port: 80, Address: cluster.AtExternalIP}, cluster.PortSpec{Port: 81})
		require.NoError(w.t, err)
		w.pool("lab", "203.0.113.17/32")
		address := w.lendTo("app")
		w.untilExternal(address, cluster.ExternalMapped)
		w.untilState(cluster.Active, 2)
		if got := w.mapped(); !slices.Equal(got, []payload.Mapping{{External: netip.MustParseAddr(address), Internal: s.Address}}) {
			t.Errorf("the CNCI maps %v", got)
		}
		if service, instance := w.c.ServicePorts(s), w.published("app-1"); len(service) != 2 || len(w.balanced().Ports) != 2 || len(instance) != 1 || instance[0].Port != 81 {
			t.Errorf("the service has the ports %v, and its instance %v", service, instance)
		}

		w.publish("rival", named)
		_, asInstance := w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "rival", Count: 1})
		_, asService := w.addService(w.tenant.ID, "rival", 0, named)
		for _, err := range []error{asInstance, asService} {
			if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "service app") {
				t.Errorf("a second owner of the port: %v", err)
			}
		}
		blue := w.addTenant("blue")
		other, err := w.addService(blue.ID, "other", 0, named)
		require.NoError(w.t, err)
		err = w.c.update(w.ctx, func(tx store.Tx) error { return state.ClaimServicePorts(tx, other, true) })
		if !errors.Is(err, cluster.ErrConflict) || strings.Contains(err.Error(), "app") {
			t.Errorf("another tenant, on machine ports: %v", err)
		}

		require.NoError(w.t, w.c.update(w.ctx, func(tx store.Tx) error { return state.DetachServiceIPs(tx, s.ID) }))
		w.untilExternal(address, cluster.ExternalReserved)
		if _, err := w.c.AttachExternalIP(w.ctx, w.tenant.ID, address, other.ID); !errors.Is(err, cluster.ErrNotFound) {
			t.Errorf("attaching to another tenant's service: %v", err)
		}
	})
}
