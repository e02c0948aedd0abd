package container_test

import (
	"errors"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSignalAndDetachedCommand(t *testing.T) {
	t.Parallel()
	require.Docker(t)
	n := newNode(t, "")
	c := n.changing(t, busybox)
	c.instance.Spec.Command = []string{"sh", "-c", "trap 'echo reloaded >/signal' HUP; echo ready >/trap; while :; do sleep 0.1; done"}
	awaits := func(file, content string) {
		t.Helper()
		c.want("timeout 60 sh -c 'until test -s "+file+"; do sleep 0.05; done'; cat "+file, content)
	}
	c.with()
	awaits("/trap", "ready")
	require.NoError(t, n.driver.Signal(t.Context(), c.instance.ID, 1))
	awaits("/signal", "reloaded")

	// It can only go on after Exec has returned.
	script := "until test -e /go; do sleep 0.05; done; echo $WORD >/detached"
	_, err := n.driver.Exec(t.Context(), c.instance.ID, driver.Execution{
		Command:     []string{"sh", "-c", script},
		Environment: []string{"WORD=done"},
		Detach:      true,
	})
	require.NoError(t, err)
	c.want("touch /go", "")
	awaits("/detached", "done")

	require.NoError(t, n.driver.Stop(t.Context(), c.instance.ID, 0))
	if err := n.driver.Signal(t.Context(), c.instance.ID, 1); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("a signal to a stopped container: %v", err)
	}
}
