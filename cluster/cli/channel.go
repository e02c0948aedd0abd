package cli

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lists"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
)

var channels = declare(nouns.Channels, noun{
	example:     "team",
	listUsage:   "List the channels for notifications; their addresses are never shown",
	removeUsage: "Delete channels for notifications",
})

func channelFlags(address string, more ...cli.Flag) []cli.Flag {
	file := func(name, usage string) cli.Flag {
		return &cli.StringFlag{Name: name, TakesFile: true, Action: terminal.NotEmpty(name), Usage: usage}
	}
	return append([]cli.Flag{
		file("address-file", address),
		&cli.StringFlag{Name: "from", Usage: "the `SENDER` of mail"},
		&cli.StringFlag{Name: "to", Usage: "the `RECIPIENTS` of mail, separated by commas"},
		&cli.StringFlag{Name: "user", Usage: "user `NAME` at the server"},
		file("password-file", "`FILE` with the password, or a token of ntfy"),
		file("ca-file", "`FILE` with the certificate of the server's CA"),
		&cli.BoolFlag{Name: "errors-only", Usage: "leave out warnings"},
	}, more...)
}

// channelSettings reads the flags that are set, and the files that they name.
func channelSettings(run *cli.Context, needsAddress bool) (settings api.ChannelSettings, err error) {
	for name, into := range map[string]**string{"from": &settings.From, "user": &settings.User} {
		if run.IsSet(name) {
			*into = new(run.String(name))
		}
	}
	if run.IsSet("to") {
		settings.To = nouns.Recipients(run.String("to"))
	}
	if run.IsSet("errors-only") {
		settings.ErrorsOnly = new(run.Bool("errors-only"))
	}
	readFlag(run, "password-file", &settings.Password, config.LoadPassword, &err)
	readFlag(run, "ca-file", &settings.CA, config.LoadText, &err)
	switch file := run.String("address-file"); {
	case err != nil:
	case strings.Contains(file, "://"):
		err = terminal.Usage("--address-file takes a file; to give the address itself, use --address-file - and standard input")
	case file == "-" || file == "" && needsAddress:
		settings.Address, err = readChannelAddress(run.Context, terminal.StreamsOf(run))
	default:
		readFlag(run, "address-file", &settings.Address, config.LoadText, &err)
	}
	return settings, err
}

func readChannelAddress(ctx context.Context, streams terminal.Streams) (*string, error) {
	data, err := readSecret(ctx, "", "Address", streams)
	if err != nil {
		return nil, err
	}
	address, err := textfile.Decode(data)
	if err != nil || strings.TrimSpace(address) == "" { // the error could quote it
		return nil, terminal.Usage("give the channel's URL on standard input, or with --address-file FILE")
	}
	return &address, nil
}

// channelResult are the fields of a channel that was just created or changed.
func channelResult() []column[api.Channel] {
	key := column[api.Channel]{Title: "signing key", Optional: true, Value: func(c api.Channel) string { return c.SigningKey }}
	return append(detailsOf(nouns.Channels), key)
}

func (s *session) adviseOnChannel(c api.Channel, streams terminal.Streams) {
	if c.SigningKey != "" {
		fmt.Fprintln(streams.Err, "Give the signing key to the receiver. It is shown only once.")
	}
	fmt.Fprintf(streams.Err, "To send a test:\n  %s test channel %s\n", s.commandLine(), c.Name)
}

func (s *session) createChannel() *cli.Command {
	return s.output.For(&cli.Command{
		Name:      "channel",
		ArgsUsage: "NAME TYPE",
		Usage:     "Add a channel that is told when something needs attention",
		UsageText: `  echo "$SLACK_URL" | ciao create channel team slack
  echo smtp://mail.example.com | ciao create channel admins mail --admin \
      --from ciao@example.com --to ann@example.com --user ciao --password-file mail.key`,
		Description: `TYPE is mail, webhook, slack, discord, ntfy or heartbeat. The address is a secret, so it is read
from standard input, or asked for. With --admin and no --tenant, the channel gets the status of
the whole cluster.`,
		Flags: channelFlags("read the URL from this `FILE`"),
		BashComplete: func(run *cli.Context) {
			if run.NArg() == 1 {
				terminal.Words(lists.Map(cluster.ChannelTypes(), func(t cluster.ChannelType) string { return string(t) })...)(run)
			}
		},
		Action: func(run *cli.Context) error {
			return shown(s, user, channelResult(), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (created api.Channel, err error) {
				request := api.CreateChannel{Name: args[0], Type: cluster.ChannelType(args[1])}
				if request.ChannelSettings, err = channelSettings(run, true); err != nil {
					return created, err
				}
				if created, err = c.CreateChannel(ctx, request); err == nil {
					s.adviseOnChannel(created, streams)
				}
				return created, err
			})(run)
		},
	})
}

func (s *session) updateChannel() *cli.Command {
	return s.output.For(&cli.Command{
		Name:      "channel",
		ArgsUsage: "CHANNEL",
		Usage:     "Change a channel's address, recipients or credentials",
		UsageText: `  echo "$SLACK_URL" | ciao update channel team --address-file -
  ciao update channel admins --to ann@example.com,bob@example.com --errors-only=false`,
		Description: "A new address drops the user, password and CA, so give those again with it.",
		Flags: channelFlags("`FILE` with another URL; - is standard input",
			&cli.BoolFlag{Name: "new-signing-key", Usage: "replace the key of a webhook"}),
		BashComplete: s.complete(channels),
		Action: func(run *cli.Context) error {
			return shown(s, user, channelResult(), func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (updated api.Channel, err error) {
				request := api.UpdateChannel{NewSigningKey: run.Bool("new-signing-key")}
				if request.ChannelSettings, err = channelSettings(run, false); err != nil {
					return updated, err
				} else if reflect.ValueOf(request).IsZero() {
					return updated, terminal.Usage("nothing to change; give --address-file, --to, --password-file or --errors-only")
				}
				if updated, err = c.UpdateChannel(ctx, args[0], request); err == nil {
					s.adviseOnChannel(updated, streams)
				}
				return updated, channels.hint(ctx, c, args[0], err)
			})(run)
		},
	})
}

func (s *session) test() *cli.Command {
	const example = "  ciao test channel team"
	return &cli.Command{
		Name: "test", Usage: "Send a test message to a channel", UsageText: example,
		Subcommands: []*cli.Command{{
			Name:         "channel",
			ArgsUsage:    "CHANNEL",
			Usage:        "Send a test message, and print the receiver's answer",
			UsageText:    example,
			Description:  "The exit code is 1 if the message is not delivered.",
			BashComplete: s.complete(channels),
			Action: s.user(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
				result, err := c.TestChannel(ctx, args[0])
				if err != nil {
					return channels.hint(ctx, c, args[0], err)
				}
				if !result.Delivered {
					return fmt.Errorf("the test was not delivered: %s", result.Text())
				}
				_, err = fmt.Fprintf(streams.Out, "The test was delivered: %s\n", result.Text())
				return err
			}),
		}},
	}
}
