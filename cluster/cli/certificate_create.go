package cli

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// loginFile describes a login file that was just written.
type loginFile struct {
	Name        string    `json:"name"`
	User        string    `json:"user,omitempty"`
	File        string    `json:"file"`
	Controller  string    `json:"controller"`
	Tenants     []string  `json:"tenants"`
	TenantNames []string  `json:"tenant_names"`
	Serial      string    `json:"serial"`
	Expires     time.Time `json:"expires"`
}

var loginFileColumns = terminal.Columns("name, file, controller, tenants, serial, expires", map[string]func(loginFile) string{
	"tenants": func(f loginFile) string {
		return cmp.Or(strings.Join(f.TenantNames, ","), strings.Join(f.Tenants, ","))
	},
})

func (s *session) createCertificate() *cli.Command {
	var request api.CreateCertificate
	var file, address string
	var validFor time.Duration
	return s.output.For(&cli.Command{
		Name:      "certificate",
		Aliases:   []string{"certificates"},
		ArgsUsage: "NAME",
		Usage:     "Create a user's login file, with address, CA, certificate and key (operator)",
		UsageText: `  ciao create certificate ann --tenant acme
  ciao create certificate ann --user ann@blue
  ciao create certificate root --operator --address cloud.example.com`,
		Description: `Send the file to its user over a secure channel; the user runs "ciao login FILE".
NAME is for listing and revoking the certificate. With --tenant it has an owner's rights there.
With --user it has the roles that the user has at the time of each request.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "operator", Destination: &request.Operator, Usage: "let the user manage the cluster and act for all tenants"},
			&cli.StringFlag{Name: "user", Destination: &request.User, Action: terminal.NotEmpty("user"), Usage: "act as this `USER`, from \"ciao list users\""},
			&cli.StringFlag{Name: "file", Destination: &file, Usage: "the new `FILE` (default NAME.pem)"},
			&cli.StringFlag{Name: "address", Destination: &address, Usage: "the controller's `HOST[:PORT]` for the user (default the one you use)"},
			&cli.DurationFlag{Name: "valid-for", Destination: &validFor, Usage: "`TIME` until it expires, such as 30d (default a year)"},
		},
		Action: shown(s, operator, loginFileColumns, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (made loginFile, err error) {
			request.Name, request.ValidFor = args[0], cluster.Duration(validFor)
			if request.User != "" {
				if request.Operator || s.config.Tenant != "" {
					return made, terminal.Usage("the user's roles decide what the certificate may do; use --user without --tenant and --operator")
				}
			} else if !request.Operator {
				if request.Tenants = []string{c.ActsFor()}; c.ActsFor() == "" {
					return made, terminal.Usage("specify --tenant NAME, or --operator, or --user NAME")
				}
			} else if s.config.Tenant != "" {
				tell(streams.Err, "warning: --tenant is ignored: an operator can act for all tenants")
			}
			if file == "" && strings.ContainsAny(args[0], "/"+string(os.PathSeparator)) {
				return made, terminal.Usage("%q cannot be a file name; choose one with --file", args[0])
			}
			made, err = createLoginFile(ctx, c.ForTenant(""), request, cmp.Or(file, args[0]+".pem"), address)
			if err == nil && address == "" && localOnly(made.Controller) {
				tell(streams.Err, "note: %s is reachable only from this machine; for a user elsewhere, use --address", made.Controller)
			}
			return made, err
		}),
	})
}

// createLoginFile creates the file first, so that no certificate is issued that cannot be saved.
func createLoginFile(ctx context.Context, c *client.Client, request api.CreateCertificate, name, address string) (loginFile, error) {
	file, err := statefile.CreatePrivate(name)
	if errors.Is(err, fs.ErrExist) {
		return loginFile{}, fmt.Errorf("%s %w; choose a new file with --file", name, cluster.ErrExists)
	}
	if err != nil {
		return loginFile{}, err
	}
	login, issued, err := issueLogin(ctx, c, request, address)
	if err == nil {
		_, err = file.Write(login.Encode())
	}
	if err = also(err, file.Close()); err != nil {
		return loginFile{}, also(err, os.Remove(name))
	}
	return loginFile{
		Name:        issued.Name,
		User:        issued.User,
		File:        name,
		Controller:  login.Controller,
		Tenants:     issued.Tenants,
		TenantNames: append([]string{}, issued.TenantNames...),
		Serial:      issued.Serial,
		Expires:     issued.Expires,
	}, nil
}

// issueLogin generates a key here and has its certificate signed. address may be empty.
func issueLogin(ctx context.Context, c *client.Client, request api.CreateCertificate, address string) (login client.Login, issued api.Certificate, err error) {
	chain, err := c.ServerChain(ctx)
	if err != nil {
		return login, issued, err
	}
	server := chain[0]
	if address != "" {
		if address, err = checkAddress(server, address); err != nil {
			return login, issued, err
		}
	}
	key, err := certs.NewKey()
	if err != nil {
		return login, issued, err
	}
	csr, err := certs.NewRequest(key)
	if err != nil {
		return login, issued, err
	}
	request.Request = string(csr)
	if issued, err = c.CreateCertificate(ctx, request); err != nil {
		return login, issued, tenants.hint(ctx, c, strings.Join(request.Tenants, ""), err)
	}
	login = client.Login{
		Cluster:    issued.Cluster,
		Controller: cmp.Or(address, defaultAddress(server, c.Address(), issued.Controller)),
		TenantName: strings.Join(issued.TenantNames, ","),
		Key:        &pem.Block{Type: "PRIVATE KEY"},
		CAs:        chain[len(chain)-1:],
	}
	if login.Certificate, err = certs.ParseCertificate([]byte(issued.Certificate)); err != nil {
		return login, issued, err
	}
	login.Key.Bytes, err = x509.MarshalPKCS8PrivateKey(key)
	return login, issued, err
}

// checkAddress returns host:port if the API's certificate is valid for the host.
func checkAddress(server *x509.Certificate, address string) (string, error) {
	base, err := client.Config{Controller: address, Origin: "--address"}.URL()
	if err != nil {
		return "", err
	}
	if host := base.Hostname(); server.VerifyHostname(host) != nil {
		return "", terminal.Usage("the API's certificate is valid only for %s; choose one of these, or first repeat the cluster's setup command, such as `ciao init`, with --api-name %s",
			strings.Join(client.NamesOf(server), ", "), host)
	}
	return base.Host, nil
}

// defaultAddress is the address that the operator uses, which is known to work. If that is
// localhost, on the controller's machine or through a tunnel, the cluster's own is better.
func defaultAddress(server *x509.Certificate, used, configured string) string {
	switch hostOf(used) {
	case "localhost", "127.0.0.1", "::1":
		if configured != "" && server.VerifyHostname(hostOf(configured)) == nil {
			return configured
		}
	}
	return used
}

// localOnly reports whether an address is on loopback, or on singlevm's private bridge.
func localOnly(address string) bool {
	host := hostOf(address)
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback() || onSinglevmBridge(host)
}

func hostOf(address string) string { return (&url.URL{Host: address}).Hostname() }
