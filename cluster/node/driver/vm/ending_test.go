package vm

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/shim"
	"github.com/ciaocloud/ciao/internal/arch"
)

var pc = carrier{arch: arch.Of(arch.AMD64)}

func TestEnding(t *testing.T) {
	const killed = "qemu-system-x86_64: terminating on signal 15 from pid 1 (/sbin/init)"
	code := func(code int) *int { return &code }
	for name, test := range map[string]struct {
		state       shim.State
		last        string
		interrupted bool
	}{
		"the guest shut down":                   {shim.State{Code: code(0)}, "reboot: Power down", false},
		"its service manager ended QEMU":        {shim.State{Code: code(0)}, killed, true},
		"while the guest was asking for a name": {shim.State{Code: code(0)}, "debian login: " + killed, true},
		"everything was asked to end":           {shim.State{Code: code(0), Down: true}, "debian login:", true},
		"it was stopped":                        {shim.State{Code: code(0), Asked: true}, killed, false},
		"it was stopped as the machine was":     {shim.State{Code: code(0), Asked: true, Down: true}, killed, false},
		"QEMU was killed":                       {shim.State{Code: code(137)}, "", true},
		"the power was cut":                     {shim.State{}, "", true},
		"QEMU gave up":                          {shim.State{Code: code(1)}, "qemu-system-x86_64: no memory", false},
		"the guest panicked":                    {shim.State{Code: code(1)}, "Kernel panic", false},
	} {
		var status driver.Status
		if pc.ending(&status, test.state, test.last); status.Interrupted != test.interrupted || status.Reason == "" {
			t.Errorf("%s: %+v", name, status)
		}
	}
}

// QEMU prints hints on further lines. They must not make its error look like a panic of the guest.
func TestErrorWithHint(t *testing.T) {
	var status driver.Status
	failed := 1
	pc.ending(&status, shim.State{Code: &failed}, "booting\nqemu-system-x86_64: Failed to get lock\nIs another process using it?")
	if want := "QEMU failed: Failed to get lock; Is another process using it?"; status.Reason != want {
		t.Errorf("reason %q, want %q", status.Reason, want)
	}
}
