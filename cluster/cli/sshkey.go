package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/keyfile"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var sshKeys = declare(nouns.SSHKeys, noun{
	argument:    "NAME",
	example:     "laptop",
	listUsage:   "List the tenant's SSH keys",
	removeUsage: "Delete SSH keys; instances that were created with them keep them",
})

func (s *session) createSSHKey() *cli.Command {
	var name string
	var stdin bool
	return s.output.For(&cli.Command{
		Name: "ssh-key", Aliases: []string{"ssh-keys"}, ArgsUsage: "NAME", Usage: "Store a public SSH key for use with new VMs",
		UsageText: `  ciao create ssh-key laptop --file ~/.ssh/id_ed25519.pub
  ssh-add -L | head -n 1 | ciao create ssh-key laptop --stdin
  ciao create instance tiny --ssh-key laptop`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "file", Destination: &name, Usage: "`FILE` with the public key"},
			&cli.BoolFlag{Name: "stdin", Destination: &stdin, Usage: "read the public key from standard input"},
		},
		Action: shown(s, user, detailsOf(nouns.SSHKeys), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (created api.SSHKey, err error) {
			if name == "" && !stdin && s.templateIsFile() {
				name, s.output.Template = s.output.Template, ""
			}
			content, err := terminal.Interruptible(ctx, func() (string, error) { return keyfile.Read(name, stdin, streams.In) })
			if err != nil {
				return created, err
			}
			return c.CreateSSHKey(ctx, api.CreateSSHKey{Name: args[0], Key: content})
		}),
	})
}

// hintCreate adds a hint to a not-found error. A missing key may have been meant as a file.
func hintCreate(ctx context.Context, c *client.Client, request api.CreateInstances, err error) error {
	if about, ok := errors.AsType[*cluster.RefError](err); ok && about.Kind == sshKeys.Singular() {
		if _, stat := os.Stat(about.Ref); stat == nil {
			return fmt.Errorf("%w; the file of that name is ./%s", err, about.Ref)
		}
	}
	return workloads.hint(ctx, c, request.Workload, err)
}
