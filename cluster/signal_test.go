package cluster

import "testing"

func TestSignalNumber(t *testing.T) {
	for signal, want := range map[Signal]int{
		"SIGHUP": 1, "INT": 2, "sigquit": 3, "15": 15, "SIGWINCH": 28, "SIGSYS": 31,
		"SIGRTMIN": 34, "SIGRTMIN+3": 37, "RTMAX-1": 63, "SIGRTMAX": 64,
		"": 0, "0": 0, "65": 0, "-9": 0, "SIG": 0, "SIG15": 0, "SIGTERM ": 0, "SIGRTMIN+31": 0, "TERMINATE": 0,
	} {
		if got := signal.Number(); got != want {
			t.Errorf("%q is signal %d, want %d", signal, got, want)
		}
	}
}
