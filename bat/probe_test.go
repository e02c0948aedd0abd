package bat

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// TestProbeNamesTheFailedStep runs the script of a probe in a shell of this machine.
func TestProbeNamesTheFailedStep(t *testing.T) {
	for _, test := range []struct {
		name  string
		steps []Step
		want  string
	}{
		{"all well", []Step{{"a", "true"}, Works("b", "[ 1 = 1 ]"), Refused("c", "false"), {"d", "! grep -q x </dev/null"}}, ""},
		{"the second", []Step{{"a", "true"}, {"b", "x=1; [ $x = 2 ]"}, {"c", "true"}}, "instance: b"},
		{"what should be refused", []Step{Refused("a", "true")}, "instance: a"},
		{"a missing command refuses nothing", []Step{Refused("a", "no-such-command")}, "instance: a"},
		{"two failures", []Step{{"a", "true"}, {"b", "false"}, {"c", "false"}}, "instance: b"},
		{"a step that exits", []Step{{"a", "exit 1"}, {"b", "true"}}, "instance: a"},
		{"a syntax error", []Step{{"a", "if"}}, "none of its steps"},
	} {
		for order, text := range map[string]string{"in turn": script(test.steps, 1), "at once": preamble(1) + concurrent(test.steps)} {
			t.Run(test.name+" "+order, func(t *testing.T) {
				code := 0
				err := exec.CommandContext(t.Context(), "sh", "-c", text).Run()
				var exit *exec.ExitError
				if errors.As(err, &exit) {
					code = exit.ExitCode()
				} else if err != nil {
					t.Fatal(err)
				}
				got := verdict(api.Instance{Name: "probe", State: cluster.Exited, ExitCode: &code}, test.steps)
				if (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
					t.Errorf("verdict = %q (exit code %d), want %q", got, code, test.want)
				}
			})
		}
	}
}

// TestProbeInAVMReportsItsExitCode runs the user data of a probe in a shell of this machine. It
// must not power the machine off.
func TestProbeInAVMReportsItsExitCode(t *testing.T) {
	for want, steps := range map[int][]Step{0: {{"a", "true"}}, firstCode + 1: {{"a", "true"}, {"b", "exit 1"}, {"c", "true"}}} {
		data := "poweroff() { echo off; }\n" + guestScript(steps, 1)
		console, err := exec.CommandContext(t.Context(), "sh", "-c", data).Output()
		if err != nil || !strings.HasSuffix(string(console), "\noff\n") {
			t.Errorf("%q, %v", console, err)
		}
		if code := guestCode("~ # \x1b[6n" + string(console)); code == nil || *code != want {
			t.Errorf("of %q the code is %v, expected %d", console, code, want)
		}
	}
	if code := guestCode("Kernel panic"); code != nil {
		t.Errorf("a console without a code has %d", *code)
	}
}

func TestProbeThatDidNotRunSaysWhy(t *testing.T) {
	got := verdict(api.Instance{State: cluster.Failed, Reason: "no such image"}, []Step{{"a", "true"}})
	if !strings.Contains(got, "no such image") {
		t.Errorf("verdict = %q", got)
	}
}
