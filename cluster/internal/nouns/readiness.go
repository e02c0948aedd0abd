package nouns

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// InstanceReason is an instance's reason, and why it is not ready if it is active.
func InstanceReason(i api.Instance) string {
	if HasLostData(i) {
		return cmp.Or(i.Attention.Detail, "it has lost data with its node")
	}
	if i.Unready == "" {
		return i.Reason
	}
	return strings.TrimSuffix("not ready: "+i.Unready+"; "+i.Reason, "; ")
}

// NotReady reports whether an instance is kept from being ready by its health check or its program,
// or belongs to a service that lacks it.
func NotReady(i api.Instance) bool {
	wanted := i.Desired == cluster.WantActive && !i.Ready
	return i.Unready != "" || wanted && (i.Service != "" && !finished(i) || crashLoop(i))
}

func crashLoop(i api.Instance) bool { return i.State == cluster.Starting && i.Restarts > 0 }

func finished(i api.Instance) bool {
	return i.State == cluster.Exited && i.ExitCode != nil && *i.ExitCode == 0
}

// ReadinessLines say why an instance is not ready, and what its service does about that. lastLine
// is the end of its log, if that is known.
func ReadinessLines(e api.InstanceExplanation, lastLine string) []string {
	i := e.Instance
	lines := []string{stateLine(i)}
	switch {
	case i.Unready != "":
		i.Reason = ""
		lines[0] = i.Name + " is " + InstanceReason(i) + restarts(i)
		if e.Instance.Reason != "" {
			lines = append(lines, "also: "+e.Instance.Reason)
		}
	case crashLoop(i) && i.Service != "":
		lines[0] = i.Name + " is not ready: its program keeps ending: " + cmp.Or(i.Reason, "it is being restarted") + restarts(i)
	}
	if e.CheckOutput != "" {
		lines = append(lines, "output of the check: "+e.CheckOutput)
	}
	if lastLine != "" {
		lines = append(lines, "last log line: "+lastLine)
	}
	if line := ServiceAction(e); line != "" {
		lines = append(lines, line)
	}
	return lines
}

func restarts(i api.Instance) string {
	if i.Restarts == 0 {
		return ""
	}
	return fmt.Sprintf(" (automatic restarts: %d)", i.Restarts)
}

// ServiceAction says what an instance's service does while the instance is not ready.
func ServiceAction(e api.InstanceExplanation) string {
	service, u := e.Instance.Service, e.Update
	switch {
	case u == nil && e.Instance.Health == cluster.HealthFailed && e.Restarted:
		return "Service " + service + " restarts such instances, one at a time."
	case u == nil:
		return ""
	case u.State == cluster.RolloutPaused, u.State == cluster.RolloutFailed:
		return fmt.Sprintf("The update of %s has stopped. Apply a corrected workload, or run `ciao update service %s --resume`.", service, service)
	}
	what, then := "update", "stops"
	switch {
	case u.State == cluster.RolloutRollingBack:
		what = "rollback"
	case u.RollbackTo != 0:
		then = fmt.Sprint("rolls back to revision ", u.RollbackTo)
	}
	return fmt.Sprintf("The %s of %s waits for it, and %s at %s.", what, service, then, u.Deadline.Local().Format("15:04:05 MST"))
}

// HealthCheck describes a workload's health check; empty if it has none.
func HealthCheck(check *cluster.Health) string {
	if check == nil {
		return ""
	}
	h := check.WithDefaults()
	text := fmt.Sprintf("TCP port %d", h.Port)
	switch {
	case h.FromImage:
		h, text = *check, "the image's HEALTHCHECK" // the defaults are the image's
	case len(h.Command) > 0:
		text = Quoted(h.Command)
	case h.Path != "":
		text = fmt.Sprintf("GET %s on port %d", h.Path, h.Port)
	}
	var settings []string
	for _, setting := range []struct {
		set  bool
		text string
	}{
		{len(h.Headers) > 0, "headers " + strings.Join(slices.Sorted(maps.Keys(h.Headers)), " ")},
		{h.Interval != 0, "interval " + h.Interval.String()},
		{h.Timeout != 0, "timeout " + h.Timeout.String()},
		{h.Retries != 0, fmt.Sprint("retries ", h.Retries)},
		{h.StartPeriod != 0, "start period " + h.StartPeriod.String()},
		{h.NoRestart, "no restart"},
	} {
		if setting.set {
			settings = append(settings, setting.text)
		}
	}
	if len(settings) > 0 {
		text += "; " + strings.Join(settings, ", ")
	}
	return text
}

// NextCommand is the command that goes with the advice about an instance.
func NextCommand(e api.InstanceExplanation) string {
	switch i := e.Instance; {
	case e.Present != nil && e.Present.Refusal != "":
		return "" // a start would find no node
	case i.State == cluster.Exited, i.Unready != "":
		return "ciao logs " + i.Name
	case i.State == cluster.Failed, i.State == cluster.Stopped:
		return "ciao start instance " + i.Name
	}
	return ""
}
