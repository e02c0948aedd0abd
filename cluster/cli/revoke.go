package cli

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/host"
	"github.com/ciaocloud/ciao/cluster/cli/internal/display"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/loginfile"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func (s *session) revoke() *cli.Command {
	var clusterFile string
	var request api.RevokeCertificates
	const examples = "  ciao revoke certificate ann\n  ciao revoke certificate ann --all\n  ciao revoke certificate ./ann.pem"
	return &cli.Command{
		Name:      "revoke",
		Usage:     "Revoke certificates or nodes (operator)",
		UsageText: examples,
		Flags:     []cli.Flag{host.ConfigFlag(&clusterFile)},
		Subcommands: []*cli.Command{{
			Name:      "certificate",
			Aliases:   []string{"certificates"},
			ArgsUsage: "NAME|SERIAL|FILE…",
			Usage:     "Revoke certificates permanently (operator)",
			UsageText: examples,
			Description: `A name that several valid certificates share needs --tenant or --all.
On the machine that has the CA's key, root can revoke files and serial numbers without the
controller, including those of daemons.`,
			Flags: []cli.Flag{
				&cli.BoolFlag{Name: "all", Destination: &request.All, Usage: "revoke every certificate that has the name"},
				&cli.BoolFlag{Name: "force", Destination: &request.Force, Usage: "allow revoking the certificate that you are using"},
			},
			BashComplete: s.completeAll(certificates),
			Action: func(run *cli.Context) error {
				args := run.Args().Slice()
				name := slices.IndexFunc(args, func(arg string) bool { return !isCertificateFile(arg) && !serialNumber.MatchString(arg) })
				switch {
				case name >= 0 && (run.IsSet("config") || looksLikePath(args[name])):
					return terminal.Usage("%q is neither the file of a certificate nor a serial number; to revoke by name, give one from `ciao list certificates`, without --config", args[name])
				case run.IsSet("config") && s.config.Context != "":
					return terminal.Usage("--config and --context each select a cluster; give only one")
				case run.IsSet("config"), name < 0 && s.hasOwnCA(clusterFile, args) && !s.namesUser(run.Context, args):
					return s.revokeOffline(run, clusterFile)
				}
				return s.revokeOnline(run, request)
			},
		}, s.revokeNode()},
	}
}

func (s *session) revokeNode() *cli.Command {
	var force bool
	return s.output.For(&cli.Command{
		Name: "node", ArgsUsage: "NODE…", Usage: "Lock stolen or discarded machines out for good (operator)",
		UsageText: "  ciao revoke node node-1", BashComplete: s.completeAll(nodes),
		Flags: []cli.Flag{&cli.BoolFlag{Name: "force", Destination: &force, Usage: "also if the node is connected"}},
		Action: s.operator(func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) error {
			revoke := func(c *client.Client, ctx context.Context, name string) (api.Node, error) {
				return c.RevokeNode(ctx, name, force)
			}
			return each(ctx, c, nodes, args, (*client.Client).Node, revoke, showing(s, streams, detailsOf(nouns.Nodes)))
		}),
	})
}

var (
	// serialNumber matches hexadecimal, but not names such as ada.
	serialNumber = lazyregexp.New(`^(?i)([a-f:]*[0-9][0-9a-f:]*|[a-f:]{16,})$`)
	// shortSerial may as well be a name, such as 1234 or db1. Our serial numbers have 127 bits, but
	// other tools that sign with the CA's key count from 1.
	shortSerial = lazyregexp.New(`^(?i)[0-9a-f]{1,15}$`)
)

func mayBeName(arg string) bool { return shortSerial.MatchString(arg) && !isCertificateFile(arg) }

// namesUser reports whether the controller knows a user by what looks like a serial number. The
// revocation list takes any number, so revoking that one would leave the user's certificate valid.
func (s *session) namesUser(ctx context.Context, args []string) bool {
	c, err := s.client(operator)
	if err != nil {
		return false
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, nouns.NamesTimeout)
	defer cancel()
	return slices.ContainsFunc(args, func(arg string) bool {
		if !mayBeName(arg) {
			return false
		}
		_, err := c.Certificate(ctx, arg)
		return err == nil || errors.Is(err, cluster.ErrConflict) // several have the name
	})
}

func looksLikePath(arg string) bool {
	return slices.Contains([]string{".pem", ".crt"}, filepath.Ext(arg))
}

// isCertificateFile tells files from names: an unrelated file may be named like a user.
func isCertificateFile(arg string) bool {
	info, err := os.Stat(arg)
	if err != nil || info.IsDir() {
		return false
	}
	if looksLikePath(arg) || filepath.Base(arg) != arg {
		return true
	}
	_, err = loginfile.ReadCertificates(arg)
	return err == nil
}

// hasOwnCA reports whether the caller can read the CA's key here, and means that CA. A file shows
// which CA issued it. A serial number does not, so it belongs to the selected cluster.
func (s *session) hasOwnCA(clusterFile string, args []string) bool {
	local, err := config.Load(clusterFile)
	if err != nil || !readable(local.PKI.CAKeyFile()) {
		return false
	}
	own, err := certs.LoadTrust(local.PKI.CAFile())
	if err != nil {
		return false
	}
	issuedHere := func(file string) bool {
		if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
			return false
		}
		found, err := loginfile.ReadCertificates(file)
		return err == nil && own.IssuerOf(found[0]) != nil
	}
	if s.config.Context == "" && !slices.ContainsFunc(args, func(arg string) bool { return !issuedHere(arg) }) {
		return true
	}
	settings, err := s.settings(operator)
	if err != nil {
		return false
	}
	if settings.CertificateText != "" {
		login, err := client.ReadLogin("", strings.NewReader(settings.CertificateText))
		return err == nil && own.IssuerOf(login.Certificate) != nil
	}
	if readable(settings.Certificate) {
		return issuedHere(settings.Certificate)
	}
	trusted, err := settings.Authorities()
	return err != nil && settings.CAText == "" || slices.ContainsFunc(trusted, own.Has)
}

// revokeOffline asks no controller, because that may be down, or be what was stolen.
func (s *session) revokeOffline(run *cli.Context, clusterFile string) error {
	list, err := s.host.RevokeLocally(clusterFile, run.Args().Slice())
	if err != nil {
		return err
	}
	display.Tell(run.App.ErrWriter, "%s revoked in %s; a controller that has this file tells the scheduler and the nodes within seconds", display.Plural(run.NArg(), "certificate"), list)
	for _, arg := range run.Args().Slice() {
		if mayBeName(arg) {
			display.Tell(run.App.ErrWriter, "warning: %s was taken as a serial number; if it is a user's name, that certificate is still valid: see `ciao list certificates`", arg)
		}
	}
	return nil
}

func (s *session) revokeOnline(run *cli.Context, request api.RevokeCertificates) error {
	request.Tenant = s.config.Tenant
	for _, arg := range run.Args().Slice() {
		if !isCertificateFile(arg) {
			request.Refs = append(request.Refs, arg)
			continue
		}
		found, err := loginfile.ReadCertificates(arg)
		if err != nil {
			return err
		}
		// Only the certificate is sent, never the key beside it.
		request.Certificates = append(request.Certificates, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: found[0].Raw})))
	}
	c, err := s.client(operator)
	if err != nil {
		return err
	}
	defer c.Close()
	revoked, err := c.RevokeCertificates(run.Context, request)
	if errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout) {
		return fmt.Errorf("%w; without a controller, revoke a file or serial number as root on the machine that has the CA's key", err)
	}
	if problem, ok := errors.AsType[*api.Problem](err); ok && problem.Kind == "certificate" && request.Tenant != "" {
		return fmt.Errorf("%w in tenant %s; `ciao list certificates` shows the tenants", err, request.Tenant)
	}
	for _, one := range revoked {
		display.Tell(run.App.ErrWriter, "Revoked the certificate of %s (%s, serial %s).", one.Name, cmp.Or(strings.Join(one.TenantNames, ","), one.Role), one.Serial)
	}
	return certificates.hint(run.Context, c, "", err)
}
