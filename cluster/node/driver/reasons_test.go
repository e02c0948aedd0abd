package driver_test

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

func TestExitReason(t *testing.T) {
	const child = "; a child process was killed for exceeding the memory limit"
	for _, test := range []struct {
		code    int
		oomKill bool
		want    string
	}{
		{3, false, "exited with code 3"},
		{255, false, "exited with code 255"},
		{137, false, "ended by signal 9"},
		{137, true, "out of memory: it exceeded its memory limit"},
		{0, true, "exited with code 0" + child},
		{143, true, "ended by signal 15" + child},
	} {
		if got := driver.ExitReason(test.code, test.oomKill); got != test.want {
			t.Errorf("ExitReason(%d, %t) = %q, want %q", test.code, test.oomKill, got, test.want)
		}
	}
}
