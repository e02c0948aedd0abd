package cli

import (
	"context"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func (s *session) showIngress() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "ingress", Usage: "Show the addresses of the ingress, and its nodes and settings (operator)", UsageText: "  ciao show ingress",
		Action: func(run *cli.Context) error {
			_, isOperator := s.spareOperator()
			return shown(s, isOperator, detailsOf(nouns.Ingress), func(ctx context.Context, c *client.Client, _ []string, _ terminal.Streams) (api.Ingress, error) {
				return c.Ingress(ctx)
			})(run)
		},
	})
}

func (s *session) updateIngress() *cli.Command {
	var named []string
	return s.output.For(&cli.Command{
		Name: "ingress", Usage: "Enable, change or disable the HTTPS ingress (operator)",
		UsageText:   "  ciao update ingress --node first --node second --accept-terms --email ops@example.org",
		Description: "Settings that are not named keep their values, and an empty value clears one.",
		Flags: []cli.Flag{
			terminal.Repeated(&cli.StringFlag{Name: "node", Usage: "serve on this `NODE`; repeat it to name all of them"}, &named),
			&cli.BoolFlag{Name: "disable", Usage: "serve on no node, which ends all routes"},
			&cli.BoolFlag{Name: "accept-terms", Usage: "agree to the CA's terms of service, to order certificates"},
			&cli.StringFlag{Name: "email", Usage: "`ADDRESS` of the account with the CA"},
			&cli.StringFlag{Name: "address", Usage: "floating IPv4 `ADDRESS`, which one working node holds"},
			&cli.StringFlag{Name: "trusted-proxies", Usage: "believe X-Forwarded-* from these comma-separated `PREFIXES`"},
			&cli.StringFlag{Name: "proxy-protocol", Usage: "expect a PROXY header from these comma-separated `PREFIXES`"},
			&cli.StringFlag{Name: "acme-directory", Usage: "`URL` of another CA than Let's Encrypt"},
			&cli.StringFlag{Name: "acme-ca", Usage: "PEM `FILE` with the roots of that URL's server"},
			&cli.StringFlag{Name: "eab-key-id", Usage: "key `ID` of the CA's external account binding"},
			&cli.StringFlag{Name: "eab-key-file", Usage: "`FILE` with the HMAC key of that binding"},
		},
		Action: func(run *cli.Context) error {
			update, err := terminal.Interruptible(run.Context, func() (api.UpdateIngress, error) { return ingressUpdate(run, named) })
			if err != nil {
				return err
			}
			return shown(s, operator, detailsOf(nouns.Ingress), func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) (api.Ingress, error) {
				if len(named) == 0 {
					return c.UpdateIngress(ctx, update)
				}
				after, err := nouns.EnableIngress(ctx, c, update, terminal.Notes(streams.Err))
				return after, nodes.hint(ctx, c, "", err)
			})(run)
		},
	})
}

func ingressUpdate(run *cli.Context, nodes []string) (u api.UpdateIngress, err error) {
	for name, field := range map[string]**string{"email": &u.Email, "address": &u.Address, "acme-directory": &u.ACMEDirectory, "acme-ca": &u.ACMECA} {
		if run.IsSet(name) {
			*field = new(run.String(name))
		}
	}
	if run.IsSet("accept-terms") {
		u.AcceptTerms = new(run.Bool("accept-terms"))
	}
	for name, field := range map[string]**[]string{"trusted-proxies": &u.TrustedProxies, "proxy-protocol": &u.ProxyProtocol} {
		if run.IsSet(name) {
			*field = new(strings.Fields(strings.ReplaceAll(run.String(name), ",", " ")))
		}
	}
	if id, file := run.String("eab-key-id"), run.String("eab-key-file"); (id == "") != (file == "") {
		return u, terminal.Usage("--eab-key-id and --eab-key-file belong together; give both")
	} else if run.IsSet("eab-key-id") {
		if u.EABKeyID, u.EABKey = &id, new(""); file != "" {
			if *u.EABKey, err = readSetting("eab-key-file", file, 1<<10, "have only the HMAC key"); err != nil {
				return u, err
			}
		}
	}
	if len(nodes) > 0 || run.Bool("disable") {
		u.Nodes = new(append([]string{}, nodes...))
	}
	switch {
	case len(nodes) > 0 && run.Bool("disable"):
		return u, terminal.Usage("use either --node or --disable")
	case u == api.UpdateIngress{}:
		return u, terminal.Usage("nothing to change: use --node to enable the ingress, or see `ciao update ingress --help`")
	case run.String("acme-ca") == "":
		return u, nil
	}
	*u.ACMECA, err = readSetting("acme-ca", *u.ACMECA, 64<<10, "be a PEM file of at most 64 KiB, with only the CA's own roots")
	return u, err
}

// readSetting reads the file of a flag, which must not be empty or exceed a size.
func readSetting(flag, path string, size int, must string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", terminal.Usage("--%s: %w", flag, err)
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, int64(size)+1))
	if err != nil || len(text) == 0 || len(text) > size {
		return "", terminal.Usage("--%s: %s must %s", flag, path, must)
	}
	return string(text), nil
}
