//go:build linux && !clientonly

package hostcli

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const afterRotation = "The CA is replaced, and join tokens were deleted.\n" + saveNewKey

const saveNewKey = "warning: no backup has the new key yet, and without it, secrets in later backups of the store are lost. " +
	"Run `ciao store backup --keys FILE` and keep the file elsewhere, or back up to the cluster's repository."

const afterTheft = `The CA is replaced. All earlier certificates, API keys, passwords, second factors and tokens have ended.
The thief may still know every secret, and may have changed the cluster. Next:
  1. Look for intruders in ` + "`ciao list users --admin`, `ciao list instances --admin` and `ciao list audit --admin`" + `.
  2. Replace the cluster's repository with one that has a new address, password and credentials, and back up to it.
  3. Issue new logins with ` + "`ciao create certificate` and `ciao update user NAME --invite`" + `.
  4. Have all tenants change their secrets, registry logins, repositories and channels.
  5. Replace the other keys on the stolen disk: those of the web UI, Ceph, the DNS hook and the identity provider.
` + saveNewKey

// Rotate is `ciao rotate`.
func (Commands) Rotate() *cli.Command {
	var file string
	var rotation install.Rotation
	const examples = "  sudo ciao rotate ca\n  sudo ciao rotate ca --compromised"
	return &cli.Command{
		Name: "rotate", Usage: "Replace the cluster's CA", UsageText: examples,
		Subcommands: []*cli.Command{{
			Name: "ca", Usage: "Replace the cluster's CA, as root on a controller", UsageText: examples,
			Description: "Instances keep running. If the command stops or is interrupted, repeat it to continue.",
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "compromised", Destination: &rotation.Compromised, Usage: "after a theft: end all logins, API keys and passwords"},
				&cli.StringFlag{Name: "confirm", Action: terminal.NotEmpty("confirm"), Usage: "confirm this machine with the `CODE` that --compromised printed"},
				&cli.BoolFlag{Name: "force", Destination: &rotation.Force, Usage: "drop the old CA even if logins depend on it"},
				terminal.Repeated(&cli.StringFlag{Name: "skip", Usage: "do not wait for this disconnected `NODE`; may be repeated"}, &rotation.Skip),
				host.ConfigFlag(&file),
			},
			Action: host.OnThisMachine(func(run *cli.Context) (err error) {
				if rotation.Settings, err = loadCluster(file); err != nil {
					return err
				}
				if err = rotate(run, rotation); errors.Is(err, fs.ErrPermission) {
					return fmt.Errorf("%w; use sudo", err)
				}
				return err
			}, "context", "controller"),
		}},
	}
}

func rotate(run *cli.Context, rotation install.Rotation) error {
	rotation.Tell = func(sentence string) { fmt.Fprintln(run.App.Writer, terminal.Printable(sentence)) }
	if run.IsSet("confirm") {
		err := install.ConfirmRotation(run.Context, rotation.Settings, run.String("confirm"))
		if err == nil {
			rotation.Tell("This machine is confirmed. When all are, repeat `sudo ciao rotate ca` on the controller that printed the code.")
		}
		return err
	}
	done, err := rotation.Run(run.Context)
	if err != nil {
		return err
	}
	if done.Compromised {
		fmt.Fprintln(run.App.Writer, afterTheft)
	} else {
		fmt.Fprintln(run.App.Writer, afterRotation)
	}
	for _, name := range done.Skipped {
		rotation.Tell("Node " + name + " was skipped, and still trusts the old CA. When it is back, run `ciao join` there with a new token; it keeps its data.")
	}
	return nil
}
