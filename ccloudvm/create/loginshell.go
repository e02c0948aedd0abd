package create

import (
	"context"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
)

// loginShell gives the user the shell that the cloud-config names. This comes after the set-up,
// which may have to install it.
func (c *creation) loginShell(ctx context.Context) error {
	shell, err := c.workload.LoginShell(c.workspace)
	if err != nil || shell == "" || shell == "/bin/bash" {
		return err
	}
	g, err := c.draft.Dial(ctx, c.guest.run.LoginLimit())
	if err != nil {
		return err
	}
	defer g.Close()
	obstacle, err := guestos.AsRoot(ctx, g, "shell.sh", nil, c.record.User, shell)
	if err != nil {
		return ccloudvm.GuestError(err, "cannot change the login shell to %s: %v", shell, err)
	}
	if obstacle != "" {
		c.phases.say(instance.Message, "warning: the login shell remains bash, because %s", strings.TrimSpace(obstacle))
	}
	return nil
}
