package project

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/logmerge"
)

// Abort makes up wait for the first exit of a container, and then stop the services. The zero value
// does not.
type Abort struct {
	OnExit    bool   // any exit, except a completion that another service depends on
	OnFailure bool   // an exit with another code than 0
	CodeFrom  string // the Compose name of the service whose exit code counts; the first to exit if empty
}

// Enabled reports whether up waits for an exit.
func (a Abort) Enabled() bool { return a.OnExit || a.OnFailure }

// Exit codes for containers that report none.
const (
	stoppedCode   = 143 // up has stopped it
	restartedCode = 1   // its node has restarted it
)

// watches reports whether an exit of a service can end the run. As with Docker, the dependencies of
// named services are neither watched nor stopped.
func (u *upRun) watches(s api.Service) bool {
	return u.starts(s) && (len(u.Services) == 0 || slices.Contains(u.Services, composeName(s)))
}

// Output returns the source of the logs that an up with Abort prints, and the time since which
// they are new, by the cluster's clock. services are the Compose names that the user has named.
func (p *Project) Output(files *compose.Project, services []string) (_ logmerge.Source, since time.Time) {
	var names []string
	for _, s := range files.Files.Services {
		if len(services) == 0 || slices.Contains(services, s.Aliases[0]) {
			names = append(names, s.Name)
		}
		for _, i := range p.Instances[s.Name] {
			if i.Changed.After(since) {
				since = i.Changed
			}
		}
	}
	return func(ctx context.Context, c *client.Client) ([]api.Log, bool, error) {
		all, err := c.Instances(ctx, client.InstanceFilter{Labels: []string{cluster.ComposeProjectLabel + "=" + p.Name}})
		return logmerge.Of(where(all, func(i api.Instance) bool { return slices.Contains(names, i.Service) })...), false, err
	}, since
}

// pauseOnFailure keeps a failed revision in place, so that its exit code counts. After a rollback,
// the previous revision would run and report its own.
func (u *upRun) pauseOnFailure() {
	for n := range u.project.Files.Services {
		u.project.Files.Services[n].Update.OnFailure = cluster.PauseOnFailure
	}
}

// rearm stops the completed services, so that this run starts them again and judges no stale exit.
func (u *upRun) rearm(ctx context.Context) (err error) {
	finished := where(u.before.Services, func(s api.Service) bool {
		return (u.watches(s) || composeName(s) == u.Abort.CodeFrom) && slices.ContainsFunc(u.before.Instances[s.Name], completed)
	})
	if len(finished) == 0 {
		return nil
	}
	if err := u.before.stop(ctx, finished, stopOptions{again: true}); err != nil {
		return err
	}
	now, err := u.before.Refresh(ctx)
	if err == nil {
		u.before = now
	}
	return err
}

// attend waits for the exit that ends the run, stops the watched services, and returns the exit
// code. An interruption stops them, too.
func (u *upRun) attend(ctx context.Context, w *watch) (code int, err error) {
	w.until = func(now *Project) bool {
		watched := where(now.Services, u.watches)
		for _, s := range watched {
			exit, exited := u.exitOf(now, s)
			if exited && (exit != 0 || u.Abort.OnExit && !w.mustComplete(now, s)) {
				now.note("%s exited with code %d; stopping the services", composeName(s), exit)
				code = exit
				return true
			}
		}
		return !slices.ContainsFunc(watched, func(s api.Service) bool { return s.Count > 0 && !u.finished(now, s) })
	}
	now, err := w.wait(ctx, u.Timeout)
	if err != nil && ctx.Err() == nil {
		return 0, err
	}
	if err != nil {
		ctx = context.WithoutCancel(ctx) // the stop has a deadline
		var failure error
		if now, failure = u.before.Refresh(ctx); failure != nil {
			return 0, errors.Join(err, failure)
		}
	}
	if from, missing := now.Select([]string{u.Abort.CodeFrom}); u.Abort.CodeFrom != "" && missing == nil {
		var exited bool
		if code, exited = u.exitOf(now, from[0]); !exited {
			code = stoppedCode
		}
	}
	return code, errors.Join(err, now.Stop(ctx, where(now.Services, func(s api.Service) bool { return u.watches(s) && now.running(s) }), nil))
}

// finished reports whether all instances of a service have completed, or somebody has stopped them,
// during this run.
func (u *upRun) finished(now *Project, s api.Service) bool {
	members := now.Instances[s.Name]
	return len(members) >= s.Count && !slices.ContainsFunc(members, func(i api.Instance) bool {
		return !completed(i) && i.State != cluster.Stopped || ended(u.earlier(i))
	})
}

// exitOf returns the highest code with which an instance of a service has exited during this run.
func (u *upRun) exitOf(now *Project, s api.Service) (code int, exited bool) {
	for _, i := range now.Instances[s.Name] {
		switch was := u.earlier(i); {
		case i.Desired != cluster.WantActive || i.Revision != s.Revision || ended(was) || crashing(was):
		case i.State == cluster.Exited && i.ExitCode != nil:
			code, exited = max(code, *i.ExitCode), true
		case i.Restarts > was.Restarts:
			code, exited = max(code, restartedCode), true
		}
	}
	return code, exited
}

// earlier returns an instance as it was before this run; zero if it has been created or started
// since.
func (u *upRun) earlier(i api.Instance) api.Instance {
	for _, was := range u.before.Instances[i.Service] {
		if was.ID == i.ID && was.Generation == i.Generation {
			return was
		}
	}
	return api.Instance{}
}
