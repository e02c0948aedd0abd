package cnci

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

const (
	keyFile         = "key.pem"
	certificateFile = "certificate.pem"
	issueTimeout    = time.Minute
)

// identify gives the CNCI a key, and a new certificate when half of the lifetime has passed. If the
// renewal fails, the old certificate is used as long as it is valid.
func (d *Driver) identify(ctx context.Context, c carrier) error {
	unlock, err := d.identifying.Lock(ctx, c.ID)
	if err != nil {
		return err
	}
	defer unlock()
	key, err := c.key()
	if err != nil {
		return err
	}
	left, share := c.valid(key, time.Now())
	if d.superseded(c) {
		if key, err = certs.NewKey(); err != nil {
			return err
		}
	} else if share > 0.5 {
		return nil
	}
	err = d.issue(ctx, c, key)
	if err != nil && left > 0 {
		d.Logger.Warn("cannot renew the certificate yet; retrying within a minute", "cnci", c.ID, "left", left, "error", err)
		return nil
	}
	return err
}

// superseded reports whether a CNCI has a certificate of another CA than the signing one.
func (d *Driver) superseded(c carrier) bool {
	leaf, err := certs.LoadCertificate(c.File(certificateFile))
	return err == nil && d.config.Authority != nil && leaf.CheckSignatureFrom(d.config.Authority()) != nil
}

// Renew gives all running agents certificates of the signing CA. The others get one when they
// start.
func (d *Driver) Renew(ctx context.Context) error {
	all, err := d.List(ctx)
	for _, id := range driver.RunningIDs(all) {
		if c := d.carrier(id); d.identify(ctx, c) != nil || d.superseded(c) {
			err = fmt.Errorf("%w: CNCI %s has no certificate of the new CA yet; see the launcher's log", cluster.ErrUnavailable, id)
		}
	}
	return err
}

func (d *Driver) issue(ctx context.Context, c carrier, key crypto.Signer) error {
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return fmt.Errorf("make a certificate request for CNCI %s: %w", c.ID, err)
	}
	limited, cancel := context.WithTimeoutCause(ctx, d.Scaled(issueTimeout), cluster.ErrTimeout)
	defer cancel()
	chain, err := d.config.Issuer.Issue(limited, c.ID, request)
	if err != nil {
		return fmt.Errorf("get a certificate for CNCI %s: %w", c.ID, err)
	}
	leaf, err := leafOf(chain)
	if err != nil {
		return fmt.Errorf("%w: the controller issued an unreadable certificate for CNCI %s: %w", cluster.ErrInvalid, c.ID, err)
	}
	if !belongs(leaf, key) {
		return fmt.Errorf("%w: the controller issued a certificate for another key than that of CNCI %s", cluster.ErrInvalid, c.ID)
	}
	pair := certs.Pair{Certificate: leaf, Key: key}
	return cmp.Or(pair.Replace(c.File(certificateFile), c.File(keyFile)), os.Chmod(c.File(certificateFile), 0o600))
}

// key reads the private key, or makes one.
func (c carrier) key() (crypto.Signer, error) {
	key, err := certs.LoadKey(c.File(keyFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return key, err
	}
	if key, err = certs.NewKey(); err != nil {
		return nil, fmt.Errorf("make a key for CNCI %s: %w", c.ID, err)
	}
	return key, certs.SaveKey(c.File(keyFile), key)
}

// valid is how long the certificate is still valid and which share of its lifetime that is. Both
// are zero without a certificate, or if the clock was set back to before its lifetime.
func (c carrier) valid(key crypto.Signer, now time.Time) (left time.Duration, share float64) {
	chain, err := os.ReadFile(c.File(certificateFile))
	if err != nil {
		return 0, 0
	}
	leaf, err := leafOf(chain)
	if err != nil || !belongs(leaf, key) || now.Before(leaf.NotBefore) {
		return 0, 0
	}
	left = leaf.NotAfter.Sub(now)
	return left, float64(left) / float64(max(1, leaf.NotAfter.Sub(leaf.NotBefore)))
}

func leafOf(chain []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(chain)
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, errors.New("the data has no PEM certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}

func belongs(leaf *x509.Certificate, key crypto.Signer) bool {
	mine, err := x509.MarshalPKIXPublicKey(key.Public())
	return err == nil && bytes.Equal(mine, leaf.RawSubjectPublicKeyInfo)
}
