// Package host declares the commands of ciao that work on the local machine instead of through the
// API. Package hostcli implements them, and only the main package imports it. So the client builds
// without the daemons, and a change to a daemon does not recompile package cli.
package host

import (
	"cmp"
	"context"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backup"
	"github.com/ciaocloud/ciao/cluster/controller/store/backupfile"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Commands are the commands and operations that need the daemons' code.
type Commands interface {
	Init() *cli.Command
	Join() *cli.Command
	Leave() *cli.Command
	Rotate() *cli.Command
	Simulate() *cli.Command
	SSNTP(*terminal.Output) *cli.Command
	Edge(*terminal.Output) *cli.Command
	ControllerCommand(verb, usage string) *cli.Command
	DaemonCommands(version string) (commands []*cli.Command, shared []cli.Flag)

	AfterEdgeImage(command string, arguments []string) bool
	LocalOperator() (client.Config, bool)
	RevokeLocally(clusterFile string, certificates []string) (list string, err error)
	OpenLocalStore(run *cli.Context, clusterFile string) (LocalStore, error)
	StoreSchema() store.Schema // for verifying backups, which a client can do too

	// The surroundings that select the cluster and the Compose project; see [Process].
	Getenv(name string) string
	Environ() []string
	Getwd() (string, error)
}

// Process gives [Commands] the environment and the working directory of this process.
type Process struct{}

// Getenv is [os.Getenv].
func (Process) Getenv(name string) string { return os.Getenv(name) }

// Environ is [os.Environ].
func (Process) Environ() []string { return os.Environ() }

// Getwd is [os.Getwd].
func (Process) Getwd() (string, error) { return os.Getwd() }

// DefaultConfig is where daemons look for the cluster file.
const DefaultConfig = "/etc/ciao/cluster.yaml"

// EnvConfig is the environment variable that overrides DefaultConfig.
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

// LocalStore gives access to the store and the CA on the controller's machine. daemon.Environment
// implements it.
type LocalStore interface {
	StoreName() string
	Prove(request any) (string, error)
	AddAuthority(BackupWriter) BackupWriter
	BackupStore(ctx context.Context, name string, wrap func(BackupWriter) BackupWriter) (backup.Summary, error)
	CheckStore(ctx context.Context) (backup.Summary, error)
	RestoreStore(ctx context.Context, name string, may backupfile.Restoring) (found backup.Summary, kept string, err error)
}
