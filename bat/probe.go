package bat

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Step is one check of a probe, as a shell script.
type Step struct {
	Name   string
	Script string // passes with exit code 0
}

// Works is a step whose simple command must succeed within ten tries, since changes take time to
// propagate.
func Works(name, command string) Step { return Step{name, "within 10 " + command} }

// Refused is a step whose simple command must fail.
func Refused(name, command string) Step { return Step{name, "refused " + command} }

// prelude defines for every probe:
//
//	link, own, gateway              its link, its address, the address of its CNCI
//	within N COMMAND                COMMAND works at the latest after N tries, one a second; more
//	                                of them where time limits are stretched
//	refused COMMAND                 COMMAND can be run, and does not work
//	reaches HOST PORT               a TCP connection is accepted
//	resolves NAME SERVER ADDRESS    the DNS server says so
const prelude = `link=$(ls /sys/class/net | grep -v '^lo$' | head -n 1)
own=$(ip -4 addr show "$link" | sed -n 's/.*inet \([0-9.]*\).*/\1/p')
gateway=$(ip -4 route | sed -n 's/^default via \([0-9.]*\).*/\1/p')
within() { n=$(($1 * patience)); shift; while :; do "$@" >/dev/null 2>&1 && return 0; n=$((n-1)); [ $n -gt 0 ] || return 1; sleep 1; done; }
refused() { "$@"; case $? in 0 | 126 | 127) return 1 ;; esac; }
reaches() { nc -w 3 "$1" "$2" -e true 2>/dev/null; }
resolves() { nslookup "$1" "$2" 2>/dev/null | tail -n +3 | grep -qF "$3"; }
`

// firstCode is the exit code of a probe whose first step failed; the shell's own codes are 2 and
// from 126 on.
const firstCode = 10

// ProbeTime is the limit of a probe beside that of its start: the steps that wait do so for at most
// ten seconds each.
const ProbeTime = 60 * time.Second

// ProbeVCPUs is the processor limit of instances that run commands. At the limit of a sleeper,
// they would be throttled most of the time.
const ProbeVCPUs = 0.5

// Probe runs the steps in a container of the tenant, one after the other, and fails the test with
// the name of the first that fails.
func (n *Tenant) Probe(ctx context.Context, steps ...Step) {
	n.ProbeIn(ctx, n.t.Cluster.Container(n.t.Name("probe"), ""), steps...)
}

// ProbeIn is Probe in an instance of any kind made after workload, whose command, or user data, is
// replaced.
func (n *Tenant) ProbeIn(ctx context.Context, workload api.CreateWorkload, steps ...Step) {
	if problem := n.Try(ctx, workload, steps...); problem != "" {
		n.t.Fatalf("%s", problem)
	}
}

// Try is like ProbeIn, but returns the failure, or "".
func (n *Tenant) Try(ctx context.Context, workload api.CreateWorkload, steps ...Step) string {
	workload.Requirements.VCPUs = max(workload.Requirements.VCPUs, ProbeVCPUs)
	if workload.Kind == cluster.KindVM {
		workload.CloudInit = guestScript(steps, n.t.Cluster.TimeScale)
	} else {
		workload.Command = []string{"sh", "-c", script(steps, n.t.Cluster.TimeScale)}
	}
	n.Workload(ctx, workload)
	created := n.Create(ctx, api.CreateInstances{Workload: workload.Name, Name: "probe-" + randomWord(5)})
	ended := n.Await(ctx, created, LaunchTime+ProbeTime, In(cluster.Exited, cluster.Failed))[0]
	if workload.Kind == cluster.KindVM && ended.State == cluster.Exited {
		var console bytes.Buffer
		n.t.Need(n.API.Logs(ctx, ended.ID, client.Logs{Tail: -1}, &console), "read the console of %s", ended.Name)
		ended.ExitCode = guestCode(console.String())
	}
	if problem := verdict(ended, steps); problem != "" {
		return problem
	}
	n.t.passed(steps)
	return ""
}

func (t *T) passed(steps []Step) {
	for _, step := range steps {
		t.Logf("checked in the instance: %s", step.Name)
	}
}

// preamble is the prelude, with its waits stretched by scale.
func preamble(scale float64) string {
	return fmt.Sprintf("patience=%d\n", int(max(1, math.Ceil(scale)))) + prelude
}

// script is a shell script that runs the steps and ends with the code of the first that failed.
// What waits does so for as much longer as scale says.
func script(steps []Step, scale float64) string {
	var text strings.Builder
	text.WriteString(preamble(scale))
	for i, step := range steps {
		fmt.Fprintf(&text, "( %s\n) || exit %d\n", step.Script, firstCode+i)
	}
	text.WriteString("exit 0\n")
	return text.String()
}

// guestScript is user data of a virtual machine that runs the steps, says on its console what code
// they ended with, and powers off.
func guestScript(steps []Step, scale float64) string {
	return "#!/bin/sh\n(\n" + script(steps, scale) + ")\necho " + guestSays + "$?\npoweroff\n"
}

// guestSays precedes a probe's result on the console, because a VM has no exit code for it.
const guestSays = "probe-ended-with:"

// guestCode returns the code that a console printed, or nil. The prompt of the console's shell may
// precede it on the same line.
func guestCode(console string) *int {
	_, rest, _ := strings.Cut(console, guestSays)
	var code int
	if _, err := fmt.Sscanf(rest, "%d", &code); err != nil {
		return nil
	}
	return &code
}

// verdict says what is wrong with a probe that ended, or nothing.
func verdict(ended api.Instance, steps []Step) string {
	if ended.State != cluster.Exited || ended.ExitCode == nil {
		return fmt.Sprintf("the probe is %s without an exit code: %s", ended.State, ended.Reason)
	}
	return blame(*ended.ExitCode, steps, ended)
}

// blame names the step that an exit code stands for; code 0 gives "".
func blame(code int, steps []Step, in api.Instance) string {
	switch {
	case code == 0:
		return ""
	case code >= firstCode && code < firstCode+len(steps):
		step := steps[code-firstCode]
		return fmt.Sprintf("check failed in the instance: %s (`%s` in instance %s)", step.Name, step.Script, in.Name)
	}
	return fmt.Sprintf("the probe exited with code %d, which belongs to none of its steps (%s)", code, in.Reason)
}
