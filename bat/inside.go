package bat

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Shell runs a script in an active container or process, with the prelude of probes. It returns
// the exit code and both outputs.
func (n *Tenant) Shell(ctx context.Context, instance api.Instance, script string) (Said, error) {
	ctx, cancel := context.WithTimeout(ctx, n.t.Cluster.Scale(ProbeTime))
	defer cancel()
	var out, problems bytes.Buffer
	code, err := n.API.Exec(ctx, instance.ID, client.Execution{
		Command: []string{"sh", "-c", preamble(n.t.Cluster.TimeScale) + script},
		Output:  &out,
		Errors:  &problems,
	})
	return Said{Out: out.String(), Err: problems.String(), Code: code}, err
}

// Inside runs the steps concurrently in an active container or process, and ends the test if one
// fails. It is cheaper than Probe, which starts an instance.
func (n *Tenant) Inside(ctx context.Context, instance api.Instance, steps ...Step) {
	said, err := n.Shell(ctx, instance, concurrent(steps))
	n.t.Need(err, "execute a shell in %s", instance.Name)
	if problem := blame(said.Code, steps, instance); problem != "" {
		n.t.Fatalf("%s\n%s%s", problem, said.Out, said.Err)
	}
	n.t.passed(steps)
}

// concurrent returns a script that runs all steps at once, and exits with the code of the first in
// the list that failed.
func concurrent(steps []Step) string {
	var text strings.Builder
	for i, step := range steps {
		fmt.Fprintf(&text, "( %s\n) & step%d=$!\n", step.Script, i)
	}
	for i := range steps {
		fmt.Fprintf(&text, "wait $step%d || failed=${failed:-%d}\n", i, firstCode+i)
	}
	return text.String() + "exit ${failed:-0}\n"
}

// Log returns the end of an instance's log, or why it cannot be read.
func (n *Tenant) Log(ctx context.Context, instance api.Instance) string {
	var text strings.Builder
	if err := n.API.Logs(ctx, instance.ID, client.Logs{Tail: 20}, &text); err != nil {
		return err.Error()
	}
	return text.String()
}
