package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (c *command) copy() *cli.Command {
	var o guest.CopyOptions
	var toHost bool
	return &cli.Command{
		Name: "copy", Aliases: []string{"cp"}, ArgsUsage: "[NAME] SOURCE… DESTINATION", Usage: "Copy files to or from an instance",
		UsageText: `  ccloudvm copy notes.txt /tmp/
  ccloudvm copy -r src notes.txt vm1:work/
  ccloudvm copy vm1:/etc/os-release -`,
		Description:  "NAME:PATH is a path in an instance. Use - for standard input or output.",
		BashComplete: c.completeInstance,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "recursive", Aliases: []string{"r"}, Destination: &o.Recursive, Usage: "copy directories"},
			&cli.BoolFlag{Name: "to-host", Aliases: []string{"t"}, Destination: &toHost, Usage: "copy from the guest to the host"},
		},
		Action: c.with(func(run *cli.Context, m *instance.Manager) error {
			names, err := m.Layout.Names()
			if err != nil {
				return err
			}
			transfers, err := transfersOf(run.Args().Slice(), names, toHost)
			if err != nil {
				return err
			}
			return c.copyAll(run.Context, m, transfers, o)
		}),
	}
}

// transfer is one file or directory to copy.
type transfer struct {
	instance            string // "": the only one
	source, destination string
	toHost              bool
}

// transfersOf parses [NAME] SOURCE DESTINATION, and the NAME:PATH syntax of scp and docker.
func transfersOf(words, instances []string, toHost bool) ([]transfer, error) {
	sources, destination := words[:len(words)-1], words[len(words)-1]
	name, path, err := inInstance(destination, instances)
	if err != nil {
		return nil, err
	}
	var all []transfer
	if len(sources) == 2 && (sources[0] == name || strings.HasPrefix(sources[1], sources[0]+":") && slices.Contains(instances, sources[0])) {
		sources = sources[1:] // the name was given twice
	}
	if name != "" {
		for _, source := range sources {
			from, _, err := inInstance(source, instances)
			if err != nil {
				return nil, err
			}
			if from != "" {
				return nil, terminal.Usage("%s %s: cannot copy between instances; one side must be on the host", source, destination)
			}
			all = append(all, transfer{instance: name, source: source, destination: into(path, len(sources))})
		}
		return all, nil
	}
	for _, source := range sources {
		name, path, err := inInstance(source, instances)
		if err != nil {
			return nil, err
		}
		if name != "" {
			all = append(all, transfer{instance: name, source: path, destination: into(destination, len(sources)), toHost: true})
		}
	}
	switch {
	case len(all) == len(sources):
		return all, nil
	case len(all) == 0 && len(sources) > 2:
		return nil, terminal.Usage("the destination %s needs an instance: write NAME:%s", destination, destination)
	case len(all) > 0:
		return nil, terminal.Usage("the sources must be either all on the host or all in instances")
	}
	return []transfer{{instance: strings.Join(sources[:len(sources)-1], ""), source: sources[len(sources)-1], destination: destination, toHost: toHost}}, nil
}

// into marks the destination as a directory if there are several sources.
func into(destination string, sources int) string {
	if sources > 1 && destination != "" && destination != "-" {
		return strings.TrimSuffix(destination, "/") + "/"
	}
	return destination
}

// inInstance splits NAME:PATH. If there is no such instance, an existing host file takes priority.
func inInstance(word string, instances []string) (name, path string, err error) {
	name, path, ok := strings.Cut(word, ":")
	if _, host, found := strings.Cut(name, "@"); ok && found && slices.Contains(instances, host) {
		if _, err := os.Lstat(word); err != nil {
			return "", "", terminal.Usage("%s: cannot choose the user for a copy; write %s:%s", word, host, path)
		}
	}
	if !ok || state.CheckName(name) != nil {
		return "", "", nil
	}
	if slices.Contains(instances, name) {
		return name, path, nil
	}
	if _, err := os.Lstat(word); err != nil && (strings.HasPrefix(path, "/") || strings.HasPrefix(path, "~")) {
		return "", "", &ccloudvm.Error{Class: ccloudvm.ErrNotFound, Text: fmt.Sprintf("there is no instance %q (in %s)", name, word)}
	}
	return "", "", nil
}

// copyAll runs the transfers in order. It continues after a failed one, unless a guest is
// unreachable.
func (c *command) copyAll(ctx context.Context, m *instance.Manager, transfers []transfer, o guest.CopyOptions) error {
	clients := map[string]*guest.Client{}
	var errs []error
	for _, t := range transfers {
		name, err := m.Resolve(t.instance)
		if err == nil && clients[name] == nil {
			if clients[name], err = m.EnterSSH(ctx, name); err == nil {
				defer clients[name].Close()
			}
		}
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		err = c.transfer(ctx, m, name, clients[name], t, o)
		errs = append(errs, err)
		if ctx.Err() != nil || errors.Is(err, guest.ErrLost) {
			break
		}
	}
	return errors.Join(errs...)
}

func (c *command) transfer(ctx context.Context, m *instance.Manager, name string, client *guest.Client, t transfer, o guest.CopyOptions) (err error) {
	switch {
	case t.toHost && t.destination == "-":
		err = client.DownloadTo(ctx, t.source, c.streams.Out, o)
	case t.toHost:
		err = client.Download(ctx, t.source, t.destination, o)
	case t.source == "-":
		err = client.UploadFrom(ctx, c.streams.In, t.destination, o)
	default:
		err = client.Upload(ctx, t.source, t.destination, o)
	}
	switch {
	case errors.Is(err, guest.ErrIsDirectory) || errors.Is(err, os.ErrNotExist):
		return &ccloudvm.Error{Class: ccloudvm.ErrInvalid, Text: err.Error(), Cause: err}
	case err != nil && ctx.Err() == nil:
		return &ccloudvm.Error{Class: ccloudvm.ErrGuest, Text: err.Error() + whyLost(ctx, m, name, err), Cause: err}
	}
	return err
}
