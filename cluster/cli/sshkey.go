package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
)

var sshKeys = noun[api.SSHKey]{
	Noun:        nouns.SSHKeys,
	argument:    "NAME",
	example:     "laptop",
	listUsage:   "List the tenant's SSH keys",
	removeUsage: "Delete SSH keys; instances that were created with them keep them",
}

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
		Action: shown(s, user, sshKeys.DetailColumns(), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (created api.SSHKey, err error) {
			if name == "" && !stdin && s.templateIsFile() {
				name, s.output.Template = s.output.Template, ""
			}
			content, err := interruptible(ctx, func() (string, error) { return readKey(name, stdin, streams.In) })
			if err != nil {
				return created, err
			}
			return c.CreateSSHKey(ctx, api.CreateSSHKey{Name: args[0], Key: content})
		}),
	})
}

// maxKeyFile bounds what is read of what may be no key at all, in bytes.
const maxKeyFile = 64 << 10

// readKey reads a public key, and looks at it here: a private one must not leave this machine.
func readKey(name string, stdin bool, in io.Reader) (string, error) {
	if (name == "") == !stdin {
		return "", terminal.Usage("name the public key: --file ~/.ssh/id_ed25519.pub, or --stdin")
	}
	if !stdin {
		file, err := os.Open(name)
		if err != nil {
			return "", fmt.Errorf("%w: --file: %w", cluster.ErrInvalid, err)
		}
		defer file.Close()
		in = file
	}
	content, err := io.ReadAll(io.LimitReader(in, maxKeyFile))
	if err != nil {
		return "", fmt.Errorf("%w: read the public key: %w", cluster.ErrInvalid, err)
	}
	text, err := textfile.Decode(content)
	if err != nil {
		return "", fmt.Errorf("%w: the public key: %w", cluster.ErrInvalid, err)
	}
	if _, _, err := cluster.ParseSSHKey(text); err != nil {
		return "", err
	}
	return text, nil
}

// addKeys takes the values of --ssh-key: what may be the name of a key that the tenant keeps is
// one; everything else is a file.
func addKeys(request *api.CreateInstances, values []string) (err error) {
	var files []string
	for _, value := range values {
		if cluster.ValidName(value) {
			request.SSHKeyNames = append(request.SSHKeyNames, value)
		} else {
			files = append(files, value)
		}
	}
	request.SSHKeys, err = readKeys(files)
	return err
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

// readStart reads at most limit bytes of a file, because a device has no end.
func readStart(name string, limit int64) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, limit))
}

// readKeys reads the lines of files with public keys.
func readKeys(files []string) ([]string, error) {
	var keys []string
	for _, name := range files {
		data, err := readStart(name, cluster.MaxSSHKeys*maxKeyFile)
		if err != nil {
			return nil, fmt.Errorf("%w: --ssh-key: %w", cluster.ErrInvalid, err)
		}
		text, err := textfile.Decode(data)
		if err != nil {
			return nil, fmt.Errorf("%w: --ssh-key %s: %w", cluster.ErrInvalid, name, err)
		}
		if strings.Contains(text, "PRIVATE KEY") {
			return nil, fmt.Errorf("%w: --ssh-key %s is a private key; give the public one, %[2]s.pub", cluster.ErrInvalid, name)
		}
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				keys = append(keys, line)
			}
		}
	}
	return keys, nil
}
