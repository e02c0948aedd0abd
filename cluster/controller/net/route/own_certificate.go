package route

import (
	"cmp"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Anybody can make a proxy sign a handshake, and the cost of RSA grows with the cube of the key's
// size. So one tenant's huge key would stall all tenants.
const (
	maxRSABits  = 4096
	maxKeyBytes = 3 << 10 // of DER; checked first, because parsing a huge key is slow too
)

// Opener decrypts a tenant's secret. secret.Vault implements it.
type Opener interface {
	OpenSecret(cluster.Secret) (value []byte, ok bool)
}

// OwnCertificate is a tenant's certificate from a secret.
type OwnCertificate struct {
	Secret              cluster.Secret
	PEM                 string // the chain and the key
	Issuer              string
	NotBefore, NotAfter time.Time
}

// Own reads the secret that a route names as its certificate. The error says why clients would
// reject it, with the remedy, and quotes only the certificate's names and dates. An expired
// certificate is returned with its error, and is still served.
func (r Resolved) Own(view store.Reader, vault Opener, now time.Time) (own OwnCertificate, err error) {
	name := r.Certificate
	if own.Secret, err = state.Secrets.Find(view, r.Service.Tenant, name); err != nil {
		return own, fmt.Errorf("secret %s does not exist; create it with `ciao create secret %[1]s --file FILE`", name)
	}
	remedy := fmt.Sprintf("replace it with `ciao update secret %s --file FILE`", name)
	value, ok := vault.OpenSecret(own.Secret)
	if !ok {
		return own, fmt.Errorf("secret %s was encrypted under another CA's key; %s", name, remedy)
	}
	value = []byte(strings.TrimPrefix(string(value), "\ufeff"))
	tooLarge := fmt.Errorf("the key in secret %s is too large; use ECDSA, or RSA with at most %d bits, and %s", name, maxRSABits, remedy)
	for block, rest := pem.Decode(value); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") && len(block.Bytes) > maxKeyBytes {
			return own, tooLarge
		}
	}
	pair, err := tls.X509KeyPair(value, value)
	if err != nil {
		return own, fmt.Errorf("secret %s %s; %s", name, flawOf(value), remedy)
	}
	leaf := pair.Leaf
	if key, isRSA := leaf.PublicKey.(*rsa.PublicKey); isRSA && key.N.BitLen() > maxRSABits {
		return own, tooLarge
	}
	own.Issuer, own.NotBefore, own.NotAfter = state.Clip(leaf.Issuer.CommonName), leaf.NotBefore, leaf.NotAfter
	if leaf.VerifyHostname(r.Host) != nil {
		return own, fmt.Errorf("the certificate in secret %s is for %.200q, not for %s; %s", name, strings.Join(leaf.DNSNames, ", "), r.Host, remedy)
	}
	own.PEM = string(value)
	if now.After(leaf.NotAfter) {
		return own, fmt.Errorf("the certificate in secret %s expired on %s; %s", name, leaf.NotAfter.Format(time.DateOnly), remedy)
	}
	if now.Before(leaf.NotBefore) {
		return own, fmt.Errorf("the certificate in secret %s is not valid before %s; wait, or %s", name, leaf.NotBefore.Format("2006-01-02 15:04 UTC"), remedy)
	}
	return own, nil
}

// flawOf says why a value is not a valid key pair. It replaces the errors of crypto/tls, which may
// quote the secret.
func flawOf(value []byte) string {
	var leaf, key *pem.Block
	for block, rest := pem.Decode(value); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			leaf = cmp.Or(leaf, block)
		} else if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			key = cmp.Or(key, block)
		}
	}
	switch {
	case leaf == nil:
		return "is not a PEM file with a certificate chain"
	case key == nil:
		return "has a certificate, but no private key"
	case key.Type == "ENCRYPTED PRIVATE KEY" || key.Headers["DEK-Info"] != "":
		return "has an encrypted key, which `openssl pkey` can decrypt"
	}
	if _, err := x509.ParseCertificate(leaf.Bytes); err != nil {
		return "has a malformed certificate"
	}
	return "has a key that does not match its first certificate, which must be the host's and not the CA's"
}
