package backup

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"unicode"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// Credentials authenticate to an S3 server.
type Credentials struct {
	AccessKeyID, SecretAccessKey, SessionToken, Region string
}

// Bounds of a repository's secrets, in bytes.
const (
	maxPassword   = 1024
	maxCredential = 8 << 10
	maxCA         = 32 << 10
)

// Access applies the settings to a repository's secrets. Its errors never contain a secret.
func (s Settings) Access(a task.Access, where repoaddress.Address) (task.Access, error) {
	a.Password, a.CA = *cmp.Or(s.Password, &a.Password), *cmp.Or(s.CA, &a.CA)
	if c := s.Credentials; c != nil {
		a.AccessKeyID, a.SecretAccessKey, a.SessionToken, a.Region = c.AccessKeyID, c.SecretAccessKey, c.SessionToken, c.Region
	}
	var problems cluster.Problems
	problems.AddIf(a.Password == "", "password", "is missing")
	// restic trims white space from a password file, so such a password could never be used.
	problems.AddIf(len(a.Password) > maxPassword || a.Password != strings.TrimSpace(a.Password) || strings.ContainsFunc(a.Password, unicode.IsControl),
		"password", "must be one line of at most %d bytes, without spaces at either end", maxPassword)
	all := a.AccessKeyID + a.SecretAccessKey + a.SessionToken + a.Region
	switch {
	case where.Directory != "":
		problems.AddIf(all+a.CA != "", "credentials", "a directory needs neither credentials nor a CA; omit them")
	case a.AccessKeyID == "" || a.SecretAccessKey == "":
		problems.Add("credentials", "S3 needs an access key id and a secret access key")
	case len(all) > maxCredential || strings.ContainsFunc(all, func(r rune) bool { return r <= ' ' || r > '~' }):
		problems.Add("credentials", "must be at most %d KiB of ASCII without spaces; copy them again from your provider", maxCredential>>10)
	}
	if a.CA != "" {
		a.CA = certificatesIn(a.CA)
		problems.AddIf(a.CA == "" || len(a.CA) > maxCA, "ca", "must hold certificates in PEM format, of at most %d KiB", maxCA>>10)
	}
	return a, problems.Err()
}

// certificatesIn returns only the certificates of a PEM file, dropping private keys and other
// blocks.
func certificatesIn(text string) string {
	var kept strings.Builder
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err == nil {
			kept.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: block.Bytes}))
		}
	}
	return kept.String()
}

// hide redacts secrets from text that a node sent, which may quote restic or a server. Very short
// secrets are skipped: replacing them would garble the text and reveal them.
func hide(text string, a task.Access) string {
	for _, secret := range []string{a.SessionToken, a.SecretAccessKey, a.Password, a.AccessKeyID} {
		if len(secret) >= 8 {
			text = strings.ReplaceAll(text, secret, "[hidden]")
		}
	}
	return text
}

// conceal is hide for an error. It preserves the error's class.
func conceal(err error, a task.Access) error {
	if err == nil {
		return nil
	}
	return concealed{hide(err.Error(), a), err}
}

type concealed struct {
	text  string
	cause error
}

func (c concealed) Error() string { return c.text }
func (c concealed) Unwrap() error { return c.cause }
