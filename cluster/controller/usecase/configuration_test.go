package usecase

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestInstancesExtendTheEnvironment(t *testing.T) {
	inOffice(t, func(w *world) {
		spec := containerSpec()
		spec.Environment = map[string]string{"A": "workload", "B": "workload"}
		if _, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "env", Spec: spec}); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct{ name, want string }{{"B", "map[A:workload B:own]"}, {"C", "map[A:workload B:workload C:own]"}, {"1:A", "map[1:A:own A:workload B:workload]"}, {"A=B", ""}} {
			created, err := w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "env", Environment: map[string]string{c.name: "own"}})
			if c.want == "" && errors.Is(err, cluster.ErrInvalid) {
				continue
			}
			if err != nil || fmt.Sprint(created[0].Spec.Environment) != c.want {
				t.Errorf("with %s: %+v, %v", c.name, created, err)
			}
		}
	})
}

func TestUnusualCapabilitiesNeedPermission(t *testing.T) {
	inOffice(t, func(w *world) {
		for name, want := range map[string]error{"kill": nil, "syslog": cluster.ErrPermission} {
			spec := containerSpec()
			spec.Capabilities = &cluster.Capabilities{Add: []string{name}}
			_, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: name, Spec: spec})
			if err == nil {
				_, err = w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: name})
			}
			if !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", name, err, want)
			}
		}
	})
}

func TestBatchThatCouldNotUnfoldIsRefused(t *testing.T) {
	inOffice(t, func(w *world) {
		spec, escaped := containerSpec(), strings.Repeat("<", 65_000)
		spec.Environment = map[string]string{"A": escaped}
		spec.Files = []cluster.File{{Target: strings.Repeat("/"+escaped[:250], 4), Content: escaped}}
		_, err := w.c.CreateWorkload(w.ctx, w.tenant.ID, WorkloadRequest{Name: "large", Spec: spec})
		if err != nil {
			t.Fatal(err)
		}
		if _, err = w.c.CreateInstances(w.ctx, w.tenant.ID, InstanceRequest{Workload: "large", Count: 2}); !errors.Is(err, cluster.ErrTooLarge) {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}
