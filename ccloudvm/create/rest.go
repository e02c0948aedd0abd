package create

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// cloud-init runs the set-up only once. This file runs what a reboot or a failure has left undone.

// guestScript is where cloud-init keeps the workload's commands.
const guestScript = "/var/lib/cloud/instance/scripts/runcmd"

// modules checks that cloud-init succeeded, in this boot and in earlier ones. A resumed creation
// runs the modules that failed again.
func (c *creation) modules(ctx context.Context, g *guestos.Guest, result []byte) error {
	if c.resumed {
		c.guest.failed = ""
		err := c.guest.during(func() error {
			_, err := guestos.AsRoot(ctx, g, "modules.sh", nil, workload.ChannelPath)
			return err
		})
		if err == nil || errors.Is(err, guestos.ErrCut) {
			return err
		}
		c.guest.await(ctx, failureLag, func() bool { return c.guest.failed != "" })
		if failed := c.guest.verdict(ctx); failed != nil {
			return failed
		}
		return err
	}
	failed, err := failures(result)
	if err != nil {
		return err
	}
	scriptFailed := slices.ContainsFunc(failed, userScripts.MatchString)
	failed = slices.DeleteFunc(failed, userScripts.MatchString)
	if len(failed) == 0 && (c.guest.cut() || c.guest.boots > 1) { // the result covers only the last boot
		names, err := guestos.AsRoot(ctx, g, "modules.sh", nil)
		if err != nil {
			return err
		}
		failed = strings.Fields(names)
	}
	for i := range failed {
		failed[i] = explain(failed[i], c.userData)
	}
	switch {
	case len(failed) > 0:
		return ccloudvm.GuestError(nil, "cloud-init failed: %s", strings.Join(slices.Compact(failed), "; "))
	case c.guest.failed != "":
		return c.guest.verdict(ctx)
	case scriptFailed || c.guest.status != 0:
		return c.commandFailed(ctx, g, c.guest.status)
	}
	return nil
}

// failures reads cloud-init's result file.
func failures(result []byte) ([]string, error) {
	var r struct {
		V1 struct {
			Errors []string `json:"errors"`
		} `json:"v1"`
	}
	if err := json.Unmarshal(result, &r); err != nil {
		return nil, ccloudvm.GuestError(err, "cloud-init left a result that cannot be read: %v", err)
	}
	return r.V1.Errors, nil
}

// withSetUpLimit returns the context for one stage of a set-up.
func withSetUpLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := instance.Limit(ctx, state.SetUpLimit)
	return context.WithTimeoutCause(ctx, limit, ccloudvm.TimeoutError("the set-up timed out after %v; allow more with --timeout", limit))
}

// rest runs the workload's remaining commands.
func (c *creation) rest(ctx context.Context, g *guestos.Guest) error {
	if !c.guest.cut() {
		return nil
	}
	if c.guest.deferred {
		if err := c.copyShares(ctx, g); err != nil {
			return err
		}
	}
	commands, first, err := c.remaining(ctx, g)
	if err != nil || commands == "" {
		return err
	}
	if c.guest.boots > 1 { // a reboot has unmounted the shares
		if err := c.draft.Share(ctx, g, c.phases.pass); err != nil {
			return err
		}
	}
	c.guest.through = false
	limited, cancel := withSetUpLimit(ctx)
	defer cancel()
	status := 0
	err = c.guest.during(func() error {
		out, err := guestos.AsRoot(limited, g, "rest.sh", strings.NewReader(commands), c.cache.address(), strconv.Itoa(first))
		if err == nil {
			status, err = strconv.Atoi(strings.TrimSpace(out))
		}
		return err
	})
	if limited.Err() != nil {
		return context.Cause(limited)
	}
	if err != nil {
		return err
	}
	lag := successLag
	if status != 0 {
		lag = failureLag
	}
	c.guest.await(ctx, lag, func() bool { return c.guest.through || c.guest.failed != "" })
	if failed := c.guest.verdict(ctx); failed != nil {
		return failed
	}
	if status != 0 {
		return c.commandFailed(ctx, g, status)
	}
	c.guest.through, c.guest.status = true, 0 // the script may have ended with `exit`
	c.check()
	return nil
}

// copyShares copies the shares into a guest without 9p, and renders the commands again, because
// templates tell copies from mounts.
func (c *creation) copyShares(ctx context.Context, g *guestos.Guest) error {
	ctx, cancel := withSetUpLimit(ctx)
	defer cancel()
	if err := c.draft.Share(ctx, g, c.phases.pass); err != nil {
		return err
	}
	return c.describe()
}

// remaining returns the script of the commands that have yet to run, or "", and the number of the
// first.
func (c *creation) remaining(ctx context.Context, g *guestos.Guest) (text string, first int, err error) {
	all := ""
	if c.guest.hasFailed() || c.guest.deferred { // whatever cloud-init logged about the script
		all = "all"
	}
	if text, err = guestos.AsRoot(ctx, g, "commands.sh", nil, all); err != nil {
		return "", 0, err
	}
	s := parseScript(text)
	numbers := s.afterRestart(c.guest.step)
	if c.resumed || c.guest.deferred {
		c.resumed, c.guest.failed = false, "" // from here on it is a set-up like any other
		if len(s.commands) == 0 {
			return "", 0, nil
		}
		before := s.commands
		if len(c.guest.commands) > 0 || c.guest.deferred {
			s.commands = c.guest.commands
		}
		whole := strings.NewReader(s.only(s.from(0)))
		if err := g.Run(ctx, guest.Command{Argv: []string{"sudo", "-n", "tee", guestScript}, Stdin: whole}); err != nil {
			return "", 0, err
		}
		numbers = s.afterFailure(before, c.guest.step, c.guest.tasks)
	} else if len(numbers) == 0 {
		return "", 0, nil
	}
	first = append(numbers, len(s.commands))[0]
	return s.resumed(first, numbers), first, nil
}
