package cli

import (
	"io"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestWaitingInputIsSeenButNotRead(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	idle := hasData(r)
	w.WriteString("x")
	w.Close()
	filled := hasData(r)
	if data, _ := io.ReadAll(r); idle || !filled || string(data) != "x" || hasData(r) {
		t.Errorf("idle: %t, filled: %t, read %q, drained: %t", idle, filled, data, hasData(r))
	}
}
