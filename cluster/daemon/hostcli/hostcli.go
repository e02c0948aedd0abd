// Package hostcli has the commands of ciao that work on the machine they run on, and not through
// the API: init, join, leave, edge, simulate, ssntp and the daemons. Where only the client is
// built, they are stubs, and the package links no daemon.
package hostcli

import (
	"cmp"
	"context"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/backupfile"
	"github.com/ciaocloud/ciao/cluster/store/backup"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// DefaultConfig is where daemons look for the cluster file.
const DefaultConfig = "/etc/ciao/cluster.yaml"

// EnvConfig names the cluster file, where it is not the default.
const EnvConfig = "CIAO_CONFIG"

// ConfigFlag is --config.
func ConfigFlag(file *string) cli.Flag {
	return &cli.StringFlag{
		Name:        "config",
		Value:       cmp.Or(os.Getenv(EnvConfig), DefaultConfig),
		Destination: file,
		Usage:       "the cluster `FILE` (" + EnvConfig + ")",
	}
}

// OnThisMachine guards a command that changes this machine's cluster. It refuses flags that select
// a cluster, which the command would ignore.
func OnThisMachine(action cli.ActionFunc, flags ...string) cli.ActionFunc {
	return func(run *cli.Context) error {
		for _, flag := range flags {
			if run.String(flag) != "" {
				return terminal.Usage("this command changes only the machine that it runs on; run it on the machine that you mean, without --%s", flag)
			}
		}
		return action(run)
	}
}

// BackupWriter writes a complete backup.
type BackupWriter = func(io.Writer) error

// LocalStore is the store and the CA on the controller's machine: a daemon.Environment.
type LocalStore interface {
	StoreName() string
	AddAuthority(BackupWriter) BackupWriter
	BackupStore(ctx context.Context, name string, wrap func(BackupWriter) BackupWriter) (backup.Summary, error)
	CheckStore(ctx context.Context) (backup.Summary, error)
	RestoreStore(ctx context.Context, name string, may backupfile.Restoring) (found backup.Summary, kept string, err error)
}
