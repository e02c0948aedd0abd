package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// byLabel is a command on instances that are named, or selected with --label.
func (s *session) byLabel(verb, usage string, flags []cli.Flag, do action) *cli.Command {
	var labels []string
	flag := terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "all instances with the label `KEY=VALUE`; may be repeated"}, &labels)
	command := s.each(verb, usage, append(flags, flag), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (err error) {
		if len(labels) > 0 {
			ctx = context.WithValue(ctx, selectedByLabel{}, true)
			if args, err = labelled(ctx, c, labels, streams); err != nil {
				return err
			}
		}
		return do(ctx, c, args, streams)
	})
	instance := command.Subcommands[0]
	instance.ArgsUsage = "[INSTANCE…]"
	instance.UsageText += "\n  ciao " + verb + " instance --label tier=front"
	connected := instance.Action
	instance.Action = func(run *cli.Context) error {
		switch named := run.Args().Present(); {
		case !named && len(labels) == 0:
			return terminal.Usage("INSTANCE is missing; name the instances, or select them with --label KEY=VALUE")
		case named && len(labels) > 0:
			return terminal.Usage("name the instances or use --label, not both")
		}
		return connected(run)
	}
	return command
}

// selectedByLabel is a context key. It is set if the user has not named the instances.
type selectedByLabel struct{}

// labelled returns the ids of the instances that have all the labels. To select none is an
// error, as is to select those of several tenants.
func labelled(ctx context.Context, c *client.Client, labels []string, streams terminal.Streams) (ids []string, err error) {
	wanted, err := parseLabels(labels)
	if err != nil {
		return nil, err
	}
	for _, label := range labels {
		if key, value, _ := strings.Cut(label, "="); wanted[key] != value {
			return nil, terminal.Usage("--label gives %q two values, and no instance can have both; run the command once for each", key)
		}
	}
	noteSelectors(streams.Err, labels)
	found, err := findInstances(ctx, c, client.InstanceFilter{Labels: labels}, client.Query{})
	if err != nil {
		return nil, err
	}
	var tenant string
	for _, instance := range found {
		if instance.State == cluster.Deleting {
			continue
		}
		if tenant != "" && instance.Tenant != tenant {
			return nil, terminal.Usage("instances of several tenants have this label; choose one with --tenant")
		}
		ids, tenant = append(ids, instance.ID), instance.Tenant
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("%w: no instance matches --label %s; `ciao show instance NAME` shows an instance's labels", cluster.ErrNotFound, strings.Join(labels, " --label "))
	}
	return ids, nil
}
