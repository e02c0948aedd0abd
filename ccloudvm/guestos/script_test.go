package guestos_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestScriptOutputIsBounded(t *testing.T) {
	g := vmtest.NewFakeGuest(t, t.TempDir())
	client := g.Connect()
	for program, want := range map[string]string{
		"head -c 17M /dev/zero":                       "too much output",
		`seq 99999 >&2; printf '\033end' >&2; exit 1`: "99999\nend",
	} {
		g.Write("bin/sudo", "#!/bin/sh\n"+program)
		out, err := guestos.AsRoot(t.Context(), client, "commands.sh", nil)
		if out != "" || err == nil || len(err.Error()) > 5000 || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %d bytes, %.200v", program, len(out), err)
		}
	}
}

// A shutdown kills a script with a signal, but so may the script's own fault.
func TestScriptWithAHighStatus(t *testing.T) {
	g := vmtest.NewFakeGuest(t, t.TempDir())
	g.Write("bin/sudo", "#!/bin/sh\necho no repository >&2; exit 128")
	for state, cut := range map[string]bool{"running": false, "stopping": true} {
		g.Write("state", state)
		_, err := guestos.AsRoot(t.Context(), g.Connect(), "commands.sh", nil)
		if errors.Is(err, guestos.ErrCut) != cut || !cut && !strings.Contains(err.Error(), "no repository") {
			t.Errorf("while the guest is %s: %v", state, err)
		}
	}
}

// TestGuestdEditsFiles runs testdata/edits.py, which checks the operations that edit a guest's
// files.
func TestGuestdEditsFiles(t *testing.T) {
	require.Command(t, "python3")
	if out, err := vmtest.Python(t.Context(), "testdata/edits.py", t.TempDir()).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
