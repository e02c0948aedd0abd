package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// userCertificate is a user's certificate in its file.
type userCertificate struct {
	Name    string    `json:"name"`
	File    string    `json:"file"` // with the certificate and its key
	Tenants []string  `json:"tenants"`
	Serial  string    `json:"serial"`
	Expires time.Time `json:"expires"`
}

var userCertificateColumns = terminal.Columns[userCertificate]("name, file, tenants, serial, expires", nil)

func (s *session) createCertificate() *cli.Command {
	var request api.CreateCertificate
	var file string
	var validFor time.Duration
	return s.output.For(&cli.Command{
		Name: "certificate", Aliases: []string{"certificates"}, ArgsUsage: "NAME", Usage: "Create a user's certificate and key, in one new file (operator)",
		UsageText: `  ciao create certificate ann --tenant acme
  ciao create certificate root --operator --file ~/.ciao/root.pem`,
		Description: "NAME is only a label; the tenant decides the permissions. Its user sets CIAO_CLIENT_CERT_FILE to\nthe file, and also needs the cluster's ca.pem.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "operator", Destination: &request.Operator, Usage: "the user may act for all tenants, and for the cluster"},
			&cli.StringFlag{Name: "file", Destination: &file, Usage: "the new `FILE` (default NAME.pem)"},
			&cli.DurationFlag{Name: "valid-for", Destination: &validFor, Usage: "`TIME` until it expires, such as 720h (default a year)"},
		},
		Action: shown(s, operator, userCertificateColumns, func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (issued userCertificate, err error) {
			request.Name, request.ValidFor = args[0], cluster.Duration(validFor)
			if !request.Operator {
				if request.Tenants = []string{c.ActsFor()}; c.ActsFor() == "" {
					return issued, terminal.Usage("say for which tenant the user may act: --tenant NAME; or --operator")
				}
			}
			if file == "" && strings.ContainsRune(args[0], os.PathSeparator) {
				return issued, terminal.Usage("%q cannot be the name of a file: say with --file which one to make", args[0])
			}
			return createUser(ctx, c.ForTenant(""), request, cmp.Or(file, args[0]+".pem"))
		}),
	})
}

// createUser makes a key here, has its certificate signed, and writes both to a new file.
func createUser(ctx context.Context, c *client.Client, request api.CreateCertificate, file string) (user userCertificate, err error) {
	if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
		return user, fmt.Errorf("%s is there already: name a new file with --file: %w", file, errors.Join(err, cluster.ErrExists))
	}
	pair := certs.Pair{}
	if pair.Key, err = certs.NewKey(); err != nil {
		return user, err
	}
	csr, err := certs.NewRequest(pair.Key)
	if err != nil {
		return user, err
	}
	request.Request = string(csr)
	issued, err := c.CreateCertificate(ctx, request)
	if err != nil {
		return user, tenants.hint(ctx, c, strings.Join(request.Tenants, ""), err)
	}
	if pair.Certificate, err = certs.ParseCertificate([]byte(issued.Certificate)); err != nil {
		return user, err
	}
	text, err := pair.PEM()
	if err != nil {
		return user, err
	}
	user = userCertificate{Name: issued.Name, File: file, Tenants: issued.Tenants, Serial: issued.Serial, Expires: issued.Expires}
	return user, writeNew(file, text)
}

// writeNew writes a file that only its owner can read, and that is not there yet.
func writeNew(name string, text []byte) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
