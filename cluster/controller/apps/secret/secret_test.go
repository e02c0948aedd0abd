package secret

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

type fixedKey byte

func (k fixedKey) DeriveKey(purpose string) ([]byte, error) {
	return append([]byte(purpose), bytes.Repeat([]byte{byte(k)}, 32-len(purpose))...), nil
}

func always(cluster.Secret) error { return nil }

type fixture struct {
	*Vault
	t *testing.T
}

func newFixture(t *testing.T) fixture {
	db := looptest.Open(t)
	vault, err := New(db, fixedKey(1))
	require.NoError(t, err)
	f := fixture{vault, t}
	for _, id := range []string{"red", "blue"} {
		f.write(func(tx store.Tx) error {
			return looptest.PutTenant(tx, cluster.Tenant{ID: id, Name: id})
		})
		_, err := f.Create(t.Context(), id, "password", "", []byte(id+"'s value"))
		require.NoError(t, err)
	}
	return f
}

func (f fixture) write(change func(store.Tx) error) {
	f.t.Helper()
	require.NoError(f.t, f.update(f.t.Context(), change))
}

var needy = cluster.WorkloadSpec{Options: cluster.Options{Secrets: []string{"password"}}}

func (f fixture) place(i cluster.Instance) {
	i.ID, i.Name, i.Tenant, i.Node, i.Spec = "i", "web", "red", "n1", needy
	f.write(func(tx store.Tx) error { return state.Instances.Put(tx, i) })
}

func TestSealedValues(t *testing.T) {
	k, _ := newSealer(fixedKey(1))
	row := cluster.Secret{ID: "id", Tenant: "red", Version: 1}
	for _, value := range []string{"a", "ends\x80", "\x80\x00\x00", strings.Repeat("x", padTo-1), strings.Repeat("\x00", padTo)} {
		row.Sealed = k.seal(row, []byte(value))
		if got, err := k.open(row); err != nil || string(got) != value {
			t.Errorf("%q came back as %q, %v", value, got, err)
		}
	}
	if a, b := k.seal(row, []byte("short")), k.seal(row, []byte("a much longer password")); len(a) != len(b) {
		t.Errorf("lengths %d and %d tell the values apart", len(a), len(b))
	}
	stolen := row
	stolen.Tenant = "blue"
	if _, err := k.open(stolen); err == nil {
		t.Error("a value opens in another tenant's row")
	}
}

// Users have stored values in this form, so it must open in every later version.
func TestValueOfSchema6(t *testing.T) {
	k, _ := newSealer(fixedKey(1))
	row := cluster.Secret{ID: "id", Tenant: "red", Version: 1}
	row.Sealed, _ = os.ReadFile("testdata/sealed-6")
	if got, err := k.open(row); err != nil || string(got) != "value" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestOnlyTheInstancesNodeGetsValues(t *testing.T) {
	f := newFixture(t)
	f.place(cluster.Instance{Desired: cluster.WantActive})
	if got, err := f.Deliver(t.Context(), "n1", "i"); err != nil || len(got) != 1 || string(got["password"]) != "red's value" {
		t.Errorf("its node got %q, %v", got, err)
	}
	if _, err := f.Deliver(t.Context(), "n2", "i"); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("another node got %v", err)
	}
	f.place(cluster.Instance{Desired: cluster.WantDeleted})
	if _, err := f.Deliver(t.Context(), "n1", "i"); !errors.Is(err, cluster.ErrPermission) {
		t.Errorf("for a deleted instance, its node got %v", err)
	}
}

func TestRotation(t *testing.T) {
	f := newFixture(t)
	for _, step := range []struct {
		value   string
		version uint64 // zero: refused
	}{{"red's value", 1}, {"", 0}, {strings.Repeat("x", cluster.MaxSecretBytes+1), 0}, {"new", 2}, {"new", 2}} {
		s, err := f.Rotate(t.Context(), "red", "password", "", []byte(step.value), always)
		if s.Version != step.version || errors.Is(err, cluster.ErrInvalid) != (step.version == 0) {
			t.Errorf("%.20q: version %d, %v; want %d", step.value, s.Version, err, step.version)
		}
	}
}

func TestSecretOfAnotherCACanBeSetAgain(t *testing.T) {
	f := newFixture(t)
	f.place(cluster.Instance{Desired: cluster.WantActive})
	f.Vault, _ = New(f.store, fixedKey(2))
	if _, err := f.Deliver(t.Context(), "n1", "i"); err == nil || !strings.Contains(err.Error(), "--keys") {
		t.Errorf("got %v, want the remedy", err)
	}
	_, err := f.Rotate(t.Context(), "red", "password", "", []byte("red's value"), always)
	require.NoError(t, err)
	_, err = f.Deliver(t.Context(), "n1", "i")
	require.NoError(t, err)
}

func TestSecretInUseIsNotDeleted(t *testing.T) {
	recipe := cluster.Recipe{Spec: needy}
	service := func(s cluster.Service) func(fixture) {
		s.ID, s.Name, s.Tenant = "s", "shop", "red"
		return func(f fixture) { f.write(func(tx store.Tx) error { return state.Services.Put(tx, s) }) }
	}
	for name, test := range map[string]struct {
		prepare func(fixture)
		user    string
	}{
		"stopped instance": {func(f fixture) { f.place(cluster.Instance{State: cluster.Stopped}) }, "instance web"},
		"finished run":     {func(f fixture) { f.place(cluster.Instance{State: cluster.Exited, Job: "j"}) }, ""},
		"service":          {service(cluster.Service{Current: cluster.Revision{Recipe: recipe}}), "service shop"},
		"during an update": {service(cluster.Service{Previous: &cluster.Revision{Recipe: recipe}, Rollout: cluster.Rollout{State: cluster.RolloutUpdating}}), "service shop"},
		"after an update":  {service(cluster.Service{Previous: &cluster.Revision{Recipe: recipe}, Rollout: cluster.Rollout{State: cluster.RolloutComplete}}), ""},
		"job": {func(f fixture) {
			f.write(func(tx store.Tx) error {
				return state.Jobs.Put(tx, cluster.Job{ID: "j", Name: "report", Tenant: "red", Recipe: recipe})
			})
		}, "job report"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.prepare(f)
			err := f.Delete(t.Context(), "red", "password", always)
			if (err == nil) != (test.user == "") || err != nil && !strings.Contains(err.Error(), test.user+" uses it") {
				t.Errorf("got %v, want user %q", err, test.user)
			}
			require.NoError(t, f.Delete(t.Context(), "blue", "password", always))
		})
	}
}

func TestTargetOfAMoveGetsValuesWhileItReceives(t *testing.T) {
	f := newFixture(t)
	f.place(cluster.Instance{Desired: cluster.WantActive})
	for phase, allowed := range map[cluster.MovePhase]bool{cluster.MoveCopying: true, cluster.MoveUndoing: false, cluster.MoveFailed: false} {
		f.write(func(tx store.Tx) error {
			return state.Moves.Put(tx, cluster.Move{ID: "m", Tenant: "red", Instances: []string{"i"}, From: "n1", To: "n2", Attempt: "a", Phase: phase})
		})
		_, target := f.Deliver(t.Context(), "n2", "i")
		if _, other := f.Deliver(t.Context(), "n3", "i"); (target == nil) != allowed || !errors.Is(other, cluster.ErrPermission) {
			t.Errorf("%s: the target got %v, and another node %v", phase, target, other)
		}
	}
}
