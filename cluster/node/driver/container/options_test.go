package container_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

// The workload's user replaces the image's for the program and for exec, and can write to volumes.
func TestUser(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	n := newNode(t, "")
	image := n.image(t, container.Config{User: "7:7"}, 0)
	for user, want := range map[string]string{"": "7:7", "web": "472:10", "1234:99": "1234:99", "root": "0:0"} {
		c := n.changing(t, image)
		c.instance.Spec.User = user
		c.with(emptyVolume(t, "/srv")).want("touch /srv/a; stat -c %u:%g /srv/a /proc/1", want+" "+want)
	}
}

// The image's STOPSIGNAL applies unless the workload has its own.
func TestStopSignalOfImage(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	image := n.image(t, container.Config{StopSignal: "SIGUSR1"}, 0)
	for signal, want := range map[cluster.Signal]int{"": 11, "usr2": 12} {
		c := n.changing(t, image)
		c.instance.Spec.StopSignal = signal
		c.instance.Spec.Command = []string{"sh", "-c", "trap 'exit 11' USR1; trap 'exit 12' USR2; touch /ready; sleep 1000 & wait"}
		c.with().want("until [ -e /ready ]; do sleep 0.01; done", "")
		require.NoError(t, n.driver.Stop(t.Context(), c.instance.ID, patient))
		if got := c.inspect().State.ExitCode; got != want {
			t.Errorf("stop_signal %q: exit code %d, want %d", signal, got, want)
		}
	}
}

// What only the user can correct is refused at once, and is not retried as a fault of the engine.
func TestImpossibleStart(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	used := func(target string, readOnly bool) driver.Volume {
		v := emptyVolume(t, target)
		v.ReadOnly = readOnly
		require.NoError(t, os.WriteFile(filepath.Join(v.Place.Directory, "file"), nil, 0o644))
		return v
	}
	for name, test := range map[string]struct {
		user    string
		volumes []driver.Volume
		want    string
	}{
		"unknown user":               {"ghost", nil, `no user or group "ghost"`},
		"unknown group":              {"root:ghosts", nil, `no user or group "ghosts"`},
		"unknown user, empty volume": {"ghost", []driver.Volume{emptyVolume(t, "/data")}, `no user or group "ghost"`},
		"target is a file":           {"", []driver.Volume{emptyVolume(t, "/etc/passwd")}, `"/etc/passwd" of a volume or host mount is a file`},
		"target below a file":        {"", []driver.Volume{emptyVolume(t, "/etc/passwd/x")}, `is a file, or is below a file`},
		"inside a read-only volume":  {"", []driver.Volume{used("/a", true), used("/a/b", false)}, `"/a/b" is inside a read-only volume`},
	} {
		instance := n.instance(t, untilStopped)
		instance.Spec.User, instance.Volumes = test.user, test.volumes
		err := n.driver.Create(t.Context(), instance, nil)
		if err == nil {
			err = n.driver.Start(t.Context(), instance.ID)
		}
		if !errors.Is(err, cluster.ErrInvalid) || errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want a refusal with %q", name, err, test.want)
		}
	}
}
