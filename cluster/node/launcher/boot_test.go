package launcher_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/ssntp"
)

// A machine that is restarted in order asks everything on it to end, which most programs do with
// exit code 0.
func TestReboot(t *testing.T) {
	for name, between := range map[string]func(t *testing.T, record string){
		"of a node of today":                func(*testing.T, string) {},
		"of one that did not note its boot": forgetBoot,
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			n := w.node()
			boot := "first"
			n.config = func(c *launcher.Config) { c.Boot = boot }
			n.run()
			n.ready()
			service, job := newStart(1), newStart(1)
			for _, start := range []payload.Start{service, job} {
				w.send(ssntp.Start, n.id.String(), start)
				w.becomes(start.Instance, cluster.Active)
			}
			end := func(instance string) {
				if err := n.driver.end(instance, 0, false); err != nil {
					t.Fatal(err)
				}
			}
			end(job.Instance)
			w.becomes(job.Instance, cluster.Exited)
			n.stop()
			end(service.Instance)
			for _, instance := range n.instances() {
				between(t, filepath.Join(launcher.InstancesDirectory(filepath.Join(n.dir, "launcher")), instance, "instance.json"))
			}
			boot = "second"
			n.run()
			w.eventually("the service runs", func() bool { return n.driver.read(service.Instance).Condition == driver.Running })
			w.becomes(service.Instance, cluster.Active)
			if state := w.state(job.Instance).State; state != cluster.Exited {
				t.Errorf("a job that had ended before the machine was restarted is %s", state)
			}
			end(service.Instance)
			w.becomes(service.Instance, cluster.Exited) // in this boot
		})
	}
}

// forgetBoot makes a record one of a launcher that did not note the boot, written before the
// machine was started last.
func forgetBoot(t *testing.T, name string) {
	t.Helper()
	var record map[string]any
	data, err := os.ReadFile(name)
	if err == nil {
		err = json.Unmarshal(data, &record)
	}
	delete(record, "boot")
	if err == nil {
		data, err = json.Marshal(record)
	}
	if err == nil {
		err = os.WriteFile(name, data, 0o600)
	}
	if err == nil {
		err = os.Chtimes(name, time.Unix(1, 0), time.Unix(1, 0))
	}
	if err != nil {
		t.Fatal(err)
	}
}
