package create

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
)

// cloud-init does the set-up once, in one go. What a restart or a failure has cut off is done here.

// guestScript is where cloud-init keeps the workload's commands.
const guestScript = "/var/lib/cloud/instance/scripts/runcmd"

// modules looks whether cloud-init's own modules succeeded, also those of the boots before. A
// resumed creation runs those again that did not.
func (c *creation) modules(ctx context.Context, client *guest.Client, result []byte) error {
	if c.resumed {
		c.guest.failed = ""
		err := c.guest.during(func() error {
			_, err := instance.AsRoot(ctx, client, "modules.sh", nil, workload.ChannelPath)
			return err
		})
		if err == nil || errors.Is(err, instance.ErrCut) {
			return err
		}
		c.guest.await(ctx, failureLag, func() bool { return c.guest.failed != "" })
		if failed := c.guest.verdict(ctx); failed != nil {
			return failed
		}
		return err
	}
	failed, err := failures(result)
	if err == nil && len(failed) == 0 && c.guest.cut() { // the result is that of the last boot alone
		var names string
		names, err = instance.AsRoot(ctx, client, "modules.sh", nil)
		failed = strings.Fields(names)
	}
	if err != nil || len(failed) == 0 {
		return err
	}
	return ccloudvm.GuestError(nil, "cloud-init failed: %s (look into the guest with --keep, and at `ccloudvm logs --cloud-init`)", strings.Join(failed, "; "))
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

// rest runs the commands of the workload that are still to be run.
func (c *creation) rest(ctx context.Context, client *guest.Client, run instance.Run) error {
	if !c.guest.cut() {
		return nil
	}
	commands, err := c.remaining(ctx, client)
	if err != nil || commands == "" {
		return err
	}
	limit := run.Stretch(provisionLimit)
	limited, cancel := context.WithTimeoutCause(ctx, limit, ccloudvm.TimeoutError("the rest of the workload's commands did not end within %v", limit))
	defer cancel()
	err = c.guest.during(func() error {
		_, err := instance.AsRoot(limited, client, "rest.sh", strings.NewReader(commands), c.cache.address())
		return err
	})
	if errors.Is(err, instance.ErrCut) || limited.Err() != nil {
		return err
	}
	lag := successLag
	if err != nil {
		lag = failureLag
	}
	c.guest.await(ctx, lag, func() bool { return c.guest.through || c.guest.failed != "" })
	if failed := c.guest.verdict(ctx); failed != nil {
		return failed
	}
	if err != nil {
		return ccloudvm.GuestError(err, "the workload's commands failed: %v", err)
	}
	c.guest.through = true // also by an exit
	c.check()
	return nil
}

// remaining is the script of the commands that are still to be run, or "".
func (c *creation) remaining(ctx context.Context, client *guest.Client) (string, error) {
	all := ""
	if c.guest.hasFailed() { // then it matters not how the script ended
		all = "all"
	}
	text, err := instance.AsRoot(ctx, client, "commands.sh", nil, all)
	if err != nil {
		return "", err
	}
	s := parseScript(text)
	if !c.resumed {
		numbers := s.afterRestart(c.guest.step)
		if len(numbers) == 0 {
			return "", nil
		}
		return s.only(numbers), nil
	}
	c.resumed, c.guest.failed = false, "" // from here on it is a set-up like any other
	if len(s.commands) == 0 {
		return "", nil
	}
	before := s.commands
	if len(c.guest.commands) > 0 {
		s.commands = c.guest.commands
	}
	err = client.Run(ctx, guest.Command{Argv: []string{"sudo", "-n", "tee", guestScript}, Stdin: strings.NewReader(s.only(s.from(0)))})
	return s.only(s.afterFailure(before, c.guest.step, c.guest.tasks)), err
}
