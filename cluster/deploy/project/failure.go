package project

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

const (
	// Many programs crash until their database is up, so a crash loop counts as a failure only
	// after the other services have run for crashPatience.
	crashPatience = 30 * time.Second
	// A node retries a start for minutes while something is unreachable, such as a registry.
	retryPatience = 30 * time.Second
)

// Failure is the error of a wait for a service that will not come up. Its class is
// cluster.ErrConflict.
type Failure struct {
	api.ServiceFailure        // with names in the cluster
	Text               string // for the user
	Command            string // that shows more
}

func (f *Failure) Error() string { return f.Text + "; see `" + f.Command + "`" }
func (f *Failure) Unwrap() error { return cluster.ErrConflict }

// failure returns why a service will not come up, or nil while it still may.
func (w *watch) failure(now *Project, s api.Service, at time.Time) *api.ServiceFailure {
	f, members := s.Failure, now.Instances[s.Name]
	for _, i := range members {
		mounted := func(v api.Volume) bool { return now.mountedBy([]api.Service{s}, v) }
		local := func(v api.Volume) bool { return v.Storage != cluster.StorageCeph && mounted(v) }
		if i.State == cluster.Missing && (i.OnlyCopy || slices.ContainsFunc(now.Volumes, local)) {
			reason := fmt.Sprintf("%s has its data on node %s, which does not answer; "+
				"bring that node back, or ask an operator to run `ciao evacuate --lost --restore` on it, which restores only data that has a backup", i.Name, i.Node)
			return &api.ServiceFailure{Service: s.Name, Instance: i.Name, Cause: api.CauseStart, Reason: reason}
		}
		awaitsFailover := i.State == cluster.Missing && slices.ContainsFunc(now.Volumes, mounted)
		if !retrying(i) && !awaitsFailover {
			delete(w.retrying, i.ID)
		} else if w.retrying[i.ID] = cmp.Or(w.retrying[i.ID], at); at.Sub(w.retrying[i.ID]) >= retryPatience {
			reason := i.Name + " is still " + i.Reason
			if awaitsFailover {
				reason = fmt.Sprintf("%s has not left node %s, which does not answer; its volumes are in Ceph and need no restore, "+
					"and `ciao show service %s` says what keeps it there", i.Name, i.Node, s.Name)
			}
			return &api.ServiceFailure{Service: s.Name, Instance: i.Name, Cause: api.CauseStart, Reason: reason}
		}
	}
	pulling := slices.ContainsFunc(members, func(i api.Instance) bool { return i.Progress != nil && i.Progress.Step == "pull" })
	accompanied := slices.ContainsFunc(now.Services, func(other api.Service) bool {
		return other.Name != s.Name && other.State != api.ServiceWaiting && other.State != api.ServiceEnded
	})
	switch {
	case s.State == api.ServiceFailed && pulling: // it recovers when the pull ends
		return nil
	case s.Rollout == cluster.RolloutRollingBack && s.Revision < w.goals[s.Name].revision: // its result follows
		return nil
	case f != nil && f.Service != s.Name && w.goals[f.Service] != nil && !now.ended(f.Service): // it is checked separately
		return nil
	case f != nil && f.Cause == api.CauseCheck && w.mustComplete(now, s): // it may inherit a server's check
		return nil
	case f != nil && f.Cause == api.CauseCrashLoop && accompanied && at.Sub(w.busy) < crashPatience:
		return nil
	case f != nil:
		return f
	case halted(s), s.Rollout == cluster.RolloutRolledBack && s.Revision < w.goals[s.Name].revision:
		return &api.ServiceFailure{Service: s.Name, Cause: api.CauseService, Reason: cmp.Or(s.Reason, "somebody has cancelled its update")}
	}
	return nil
}

// withNames replaces the ids in a message, such as those of nodes, with names.
func (p *Project) withNames(ctx context.Context, text string) string {
	var ids []string
	nouns.ReplaceIDs(text, func(id string) string { ids = append(ids, id); return "" })
	names, _ := p.Client.Names(ctx, ids) // the message is useful without them
	return nouns.Names(names).Replace(text)
}

func (p *Project) ended(name string) bool {
	s, _ := p.Service(name)
	return s.State == api.ServiceEnded
}

var causeWords = map[api.FailureCause]string{
	api.CauseCheck: "is unhealthy",
	api.CauseStart: "could not start",
}

// Bounds on reading a failed service's log.
const (
	shownLines = 10
	logTimeout = 3 * time.Second
)

// report shows the end of a failed instance's log, and returns the error.
func (w *watch) report(ctx context.Context, now *Project, f api.ServiceFailure) error {
	s, _ := now.Service(f.Service)
	text := fmt.Sprintf("service %s %s: %s", composeName(s), cmp.Or(causeWords[f.Cause], "has failed"), f.Reason)
	silent := slices.IndexFunc(now.Instances[s.Name], func(i api.Instance) bool {
		return i.Name == f.Instance && i.Why() == cluster.CauseUnreachable
	})
	if silent >= 0 { // the cluster reports a node as missing only after its grace period
		text = fmt.Sprintf("service %s is unreachable: %s does not answer on the network, so its node %s may be down",
			composeName(s), f.Instance, now.Instances[s.Name][silent].Node)
	}
	text = now.withNames(ctx, text)
	waiting := where(now.Services, func(other api.Service) bool {
		return other.Name != s.Name && other.Failure != nil && other.Failure.Service == s.Name
	})
	if len(waiting) > 0 {
		text += "; still waiting for it: " + composeNames(waiting)
	}
	if last := s.LastFailure; f.Instance == "" && last != nil && w.goals[s.Name] != nil && last.Revision == w.goals[s.Name].revision {
		log := last.Log                                    // its instance may be gone
		if log == "" && last.Instance != "" && halted(s) { // the controller has yet to save it
			log = readTail(ctx, now, last.Instance)
		}
		sendLog(now, s, log)
	}
	if s.Rollout == cluster.RolloutRolledBack && f.Service == s.Name && f.Cause == api.CauseService {
		text += fmt.Sprintf("; it was rolled back to revision %d", s.Revision)
	}
	if f.Instance == "" || f.Cause == api.CauseStart || silent >= 0 {
		return &Failure{f, text, "ciao explain service " + s.Name}
	}
	sendLog(now, s, readTail(ctx, now, f.Instance))
	return &Failure{f, text, "ciao compose logs " + composeName(s)}
}

// readTail returns the end of an instance's log, as far as it can be read.
func readTail(ctx context.Context, now *Project, instance string) string {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	var tail strings.Builder
	_ = now.Client.Logs(ctx, instance, client.Logs{Tail: shownLines}, &tail) // the failure matters more
	return tail.String()
}

// sendLog shows the last lines of a service's log.
func sendLog(now *Project, s api.Service, log string) {
	lines := slices.Collect(strings.Lines(log))
	for _, line := range lines[max(0, len(lines)-shownLines):] {
		now.Observer.Send(LogLine{composeName(s), strings.TrimRight(line, "\r\n")})
	}
}
