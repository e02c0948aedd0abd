package launcher_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/internal/require"
)

// childSecrets gives the child a secret store with this mark, and makes it pause at steps.
const childSecrets = "CIAO_TEST_LAUNCHER_SECRETS"

// pausing is a driver and a source of secrets that hangs at a step, so that it can be killed there.
// In dir, the file "pause-STEP" asks for that, "value" is the secret, and "seen" is what the last
// start found.
type pausing struct {
	*fileDriver
	dir, mark string
}

func (p pausing) configure(c *launcher.Config) {
	p.flaky, p.pace = 0, 0
	c.Drivers, c.SecretStore = []driver.Driver{p}, launcher.NewSecretStore(p.mark)
	c.Secrets = func(context.Context, string, string) (map[string][]byte, error) {
		p.reach("fetch")
		value, err := os.ReadFile(filepath.Join(p.dir, "value"))
		return map[string][]byte{"key": value}, err
	}
}

func (p pausing) reach(step string) {
	if os.Remove(filepath.Join(p.dir, "pause-"+step)) == nil {
		time.Sleep(time.Hour)
	}
}

func (p pausing) stored(id string) string { return filepath.Join("/run/ciao-secrets", p.mark, id) }

func (p pausing) Create(ctx context.Context, i driver.Instance, progress func(step, message string)) error {
	p.reach("store")
	p.reach("create")
	defer p.reach("created")
	return p.fileDriver.Create(ctx, i, progress)
}

func (p pausing) Start(ctx context.Context, id string) error {
	defer p.reach("started")
	value, _ := os.ReadFile(filepath.Join(p.stored(id), "values/key"))
	return errors.Join(os.WriteFile(filepath.Join(p.dir, "seen"), value, 0o600), p.fileDriver.Start(ctx, id))
}

func (p pausing) Stop(ctx context.Context, id string, grace time.Duration) error {
	defer p.reach("stopped")
	return p.fileDriver.Stop(ctx, id, grace)
}

func (p pausing) Delete(ctx context.Context, id string) error {
	defer p.reach("deleted")
	return p.fileDriver.Delete(ctx, id)
}

// After a kill at any step, the next launcher starts the instance with the whole, newest value,
// and erases it when the instance stops.
func TestKilledAtEachStepWithSecrets(t *testing.T) {
	require.Root(t)
	w := newWorld(t)
	m := w.mortal()
	p := pausing{dir: m.dir, mark: "ciaotest-" + m.id.String()}
	m.env = []string{childSecrets + "=" + p.mark}
	t.Cleanup(func() {
		m.kill()
		require.NoError(t, launcher.NewSecretStore(p.mark).Remove())
	})
	d := desire{Start: newStart(0)}
	d.Spec.Secrets, d.SecretsAt = []string{"key"}, "one:1"
	value := filepath.Join(p.stored(d.Instance), "values/key")
	gone := func(path string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; m.breathe(2 * time.Millisecond) {
			if _, err := os.Stat(path); err != nil {
				return
			} else if time.Now().After(end) {
				t.Fatalf("%s is still there", path)
			}
		}
	}
	m.live()
	w.eventually("an inventory", func() bool { return len(w.listed) > 0 })
	for _, test := range []struct {
		step string
		want cluster.Desired
	}{
		{"fetch", cluster.WantActive}, {"stopped", cluster.WantActive}, {"store", cluster.WantActive},
		{"create", cluster.WantActive}, {"created", cluster.WantActive}, {"stopped", cluster.WantStopped},
		{"started", cluster.WantActive}, {"deleted", cluster.WantDeleted},
	} {
		pause := filepath.Join(m.dir, "pause-"+test.step)
		require.NoError(t, errors.Join(os.WriteFile(pause, nil, 0o600), os.WriteFile(filepath.Join(m.dir, "value"), []byte(test.step), 0o600)))
		if d.want = test.want; d.want == cluster.WantActive {
			d.Generation++
		}
		d.send(m)
		gone(pause)
		m.kill()
		if test.step == "store" { // as if it had been killed while it wrote the value
			require.NoError(t, errors.Join(os.Remove(filepath.Join(p.stored(d.Instance), "generation")), os.Truncate(value, 2)))
		}
		heard := m.inventories()
		m.live()
		w.eventually("recovery from a kill at "+test.step, func() bool { return len(w.listed) > heard && d.reached(w.states[d.Instance]) })
		if d.want != cluster.WantActive {
			gone(value)
		} else if seen, _ := os.ReadFile(filepath.Join(m.dir, "seen")); string(seen) != test.step {
			t.Errorf("after a kill at %s, the instance started with %q", test.step, seen)
		}
	}
	gone(p.stored(d.Instance))
}
