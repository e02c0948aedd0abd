package daemon

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func TestWebCertificateIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		authority, err := certs.NewAuthority("test", 0)
		check(err)
		file := filepath.Join(t.TempDir(), "web.pem")
		write := func(to, host string) {
			pair, err := authority.Issue(certs.Web(host))
			check(err)
			text, err := pair.PEM()
			check(err)
			check(os.WriteFile(to, text, 0o600))
		}
		write(file, "first")
		c, err := openWebCertificate(config.Web{Certificate: file, Key: file}, slog.New(slog.DiscardHandler))
		check(err)
		defer c.close()
		serves := func(host string) {
			t.Helper()
			pair, _ := c.get(nil)
			check(pair.Leaf.VerifyHostname(host))
		}
		denied := func(string) (*os.File, error) { return nil, fs.ErrPermission }

		c.open = denied
		write(file, "overwritten")
		serves("overwritten")
		check(os.WriteFile(file, []byte("half"), 0o600))
		serves("overwritten")
		began := time.Now()
		check(c.restartToRenew(t.Context()))
		if after := time.Since(began); after != 2*time.Minute {
			t.Errorf("with unusable files it restarted after %s", after)
		}

		write(file, "overwritten")
		write(file+".new", "replaced")
		check(os.Rename(file+".new", file))
		c.open = os.Open
		serves("replaced")
		c.open = denied
		serves("replaced")
		hour, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		check(c.restartToRenew(hour))
		if hour.Err() == nil {
			t.Error("it restarted with a new certificate")
		}
		time.Sleep(time.Until(c.pair.Leaf.NotAfter) - 2*time.Hour)
		if now := time.Now(); c.dueForRestart(now) || !c.dueForRestart(began) {
			t.Error("an old certificate must restart an old daemon, and only that")
		}
	})
}
