package process

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestSlowReceiverGetsBufferedOutput(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer w.Close() // like a background child
	want := strings.Repeat("x", 4000)
	_, err = w.WriteString(want)
	require.NoError(t, err)
	require.NoError(t, r.SetReadDeadline(time.Unix(1, 0)))
	var got bytes.Buffer
	if err := relay(&got, r); err != nil || got.String() != want {
		t.Errorf("got %d of %d bytes, %v", got.Len(), len(want), err)
	}
}

func TestShellDropsNoVariable(t *testing.T) {
	for _, c := range []struct {
		program, variable string
		want              bool
	}{{"java", "A=b.c", true}, {"java", "log.level=1", false}, {"/bin/sh", "log.level=1", true}} {
		if got := prefersShell(driver.Execution{Command: []string{c.program}}, []string{c.variable}); got != c.want {
			t.Errorf("%s with %s: through the shell: %t", c.program, c.variable, got)
		}
	}
}
