package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/keyfile"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

var secrets = declare(nouns.Secrets, noun{
	argument:    "NAME",
	example:     "db-password",
	listUsage:   "List the tenant's secrets; their values are never shown",
	removeUsage: "Delete secrets that nothing uses",
})

func (s *session) createSecret() *cli.Command {
	return s.secretCommand(&cli.Command{
		Usage: "Store a value that only instances can read",
		UsageText: `  ciao create secret tls.key --file privkey.pem
  printf %s "$PASSWORD" | ciao create secret db-password --stdin`,
		Description: "Instances of a workload with `secrets: [NAME]` find the value in /run/secrets/NAME.",
	}, (*client.Client).CreateSecret)
}

func (s *session) updateSecret() *cli.Command {
	return s.secretCommand(&cli.Command{
		Usage:        "Change a secret's value, and restart the services that use it",
		UsageText:    "  ciao update secret tls.key --file privkey.pem",
		Description:  "Other instances get the new value at their next start. The same value changes nothing.",
		BashComplete: s.complete(secrets),
	}, func(c *client.Client, ctx context.Context, name string, value []byte) (api.Secret, error) {
		changed, err := c.UpdateSecret(ctx, name, value)
		return changed, secrets.hint(ctx, c, name, err)
	})
}

// secretCommand completes a command that reads a value and stores it.
func (s *session) secretCommand(command *cli.Command, store func(*client.Client, context.Context, string, []byte) (api.Secret, error)) *cli.Command {
	var file string
	var stdin bool
	command.Name, command.Aliases, command.ArgsUsage = "secret", []string{"secrets"}, "NAME"
	command.Flags = []cli.Flag{
		&cli.StringFlag{Name: "file", Destination: &file, Usage: "`FILE` with the value, which is stored byte for byte"},
		&cli.BoolFlag{Name: "stdin", Destination: &stdin, Usage: "read the value from standard input; a terminal does not echo it"},
	}
	command.Action = shown(s, user, detailsOf(nouns.Secrets), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (none api.Secret, err error) {
		if file == "" && !stdin && s.templateIsFile() {
			file, s.output.Template = s.output.Template, ""
		}
		if (file == "") != stdin {
			return none, terminal.Usage("give the value with either --file FILE or --stdin")
		}
		value, err := readSecret(ctx, file, "Value", streams)
		if err != nil {
			return none, err
		}
		stored, err := store(c, ctx, args[0], value)
		if err == nil && bytes.IndexByte(value, '\n') == len(value)-1 {
			fmt.Fprintf(streams.Err, "The value ends with a newline, which is part of the secret. To leave it out:\n  printf %%s VALUE | ciao update secret %s --stdin\n", stored.Name)
		}
		return stored, err
	})
	return s.output.For(command)
}

// readSecret reads a file, or standard input if the name is empty or "-".
func readSecret(ctx context.Context, name, prompt string, streams terminal.Streams) (value []byte, err error) {
	const limit = cluster.MaxSecretBytes + 1 // enough for the controller to refuse it
	switch fd, typed := terminal.Keyboard(streams.In); {
	case name != "" && name != "-":
		value, err = terminal.Interruptible(ctx, func() ([]byte, error) { return keyfile.ReadStart(name, limit) })
		err = cluster.Wrap(host.WithoutFileName(err), "--file")
	case typed:
		value, err = promptSecret(ctx, fd, prompt, streams)
	default:
		value, err = terminal.Interruptible(ctx, func() ([]byte, error) { return io.ReadAll(io.LimitReader(streams.In, limit)) })
	}
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: read the value: %w", cluster.ErrInvalid, err)
	}
	return value, err
}

// promptSecret reads one line without echo. The rest of a pasted text would reach the user's shell,
// so it is read, too, and refused.
func promptSecret(ctx context.Context, fd int, prompt string, streams terminal.Streams) ([]byte, error) {
	before, err := term.MakeRaw(fd)
	if err != nil {
		return nil, err
	}
	const bracketPastes, plainPastes = "\x1b[?2004h", "\x1b[?2004l"
	fmt.Fprint(streams.Err, prompt+": "+bracketPastes)
	defer fmt.Fprintln(streams.Err, plainPastes)
	defer term.Restore(fd, before)
	return terminal.Interruptible(ctx, func() ([]byte, error) { return readHiddenLine(streams.In) })
}

// readHiddenLine reads the keys of a raw terminal up to an Enter that was not pasted.
func readHiddenLine(keys io.Reader) (line []byte, err error) {
	const pasteBegins, pasteEnds = "\x1b[200~", "\x1b[201~"
	pasting := false
	for key := make([]byte, 1); len(line) <= cluster.MaxSecretBytes; {
		if _, err := io.ReadFull(keys, key); err != nil {
			return nil, err
		}
		switch k := key[0]; {
		case pasting:
			var ended bool
			line, ended = bytes.CutSuffix(append(line, k), []byte(pasteEnds))
			pasting = !ended
		case k == '\r' || k == '\n':
			if line = bytes.TrimRight(line, "\r\n"); bytes.ContainsFunc(line, unicode.IsControl) {
				return nil, errors.New("it has several lines or control keys; use --file for such a value")
			}
			return line, nil
		case k == 3 || k == 4: // Ctrl-C, Ctrl-D
			return nil, errors.New("cancelled")
		case k == 8 || k == 127: // Backspace
			_, size := utf8.DecodeLastRune(line)
			line = line[:len(line)-size]
		default:
			line, pasting = bytes.CutSuffix(append(line, k), []byte(pasteBegins))
		}
	}
	return line, nil
}
