package instance

import (
	"cmp"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// maxAuthorities bounds the PEM that a guest gets, in bytes. At the first boot it shares one
	// argument with proxy.py, and Linux limits an argument to 128 KiB.
	maxAuthorities = 80 << 10
	maxBundle      = 8 << 20 // bytes in one file of the host
)

// trustStores has, for each family of distributions, the bundle that it generates and the public
// roots that it ships. Their difference is what the administrator has added. Unlike the directories
// of anchors, the bundle has one format, and omits what is distrusted or not meant for TLS.
var trustStores = []struct{ bundle, public string }{
	{"etc/ssl/certs/ca-certificates.crt", "usr/share/ca-certificates/mozilla/*"},                      // Debian
	{"etc/ssl/certs/ca-certificates.crt", "usr/share/ca-certificates/trust-source/mozilla.*"},         // Arch
	{"etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "usr/share/pki/ca-trust-source/ca-bundle.*"}, // Fedora
	{"var/lib/ca-certificates/ca-bundle.pem", "usr/share/pki/trust/*mozilla*"},                        // SUSE
}

// Authorities are the certificate authorities that a host trusts besides its distribution's.
type Authorities struct {
	PEM     []string // one certificate each, sorted
	Names   []string // their subjects, sorted
	System  bool     // the host's own trust store was recognized
	Problem error    // why some may be missing
}

// Authorities reads the host's trust store, SSL_CERT_FILE and SSL_CERT_DIR.
func (c Caller) Authorities() Authorities {
	if c.authorities != nil {
		return c.authorities()
	}
	return c.readAuthorities()
}

func (c Caller) readAuthorities() (a Authorities) {
	seen, size := map[string]bool{}, 0
	add := func(source, path string) (found bool) {
		blocks, err := readCertificates(path)
		if err != nil {
			a.Problem = cmp.Or(a.Problem, fmt.Errorf("cannot read %s: %w", source, err))
		}
		// Private authorities are usually appended, so a bundle's end matters most.
		for _, der := range slices.Backward(blocks) {
			if seen[der] {
				continue
			}
			seen[der] = true
			name, ok := subjectOf(der)
			text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte(der)})
			switch {
			case !ok:
				a.Problem = cmp.Or(a.Problem, fmt.Errorf("%q has an invalid certificate; remove it", path))
			case size+len(text) > maxAuthorities:
				a.Problem = cmp.Or(a.Problem, fmt.Errorf("the added certificates exceed %d KiB; keep only those that you need in %s", maxAuthorities>>10, source))
			default:
				a.PEM, a.Names, size = append(a.PEM, string(text)), append(a.Names, name), size+len(text)
			}
		}
		return len(blocks) > 0
	}
	if bundle := c.systemBundle(seen); bundle != "" {
		a.System = add("the host's trust store", bundle)
	}
	if path := c.Getenv("SSL_CERT_FILE"); path != "" && !add("SSL_CERT_FILE", path) {
		a.Problem = cmp.Or(a.Problem, errors.New("SSL_CERT_FILE has no certificate in PEM format; correct it or unset it"))
	}
	for _, dir := range filepath.SplitList(c.Getenv("SSL_CERT_DIR")) {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			a.Problem = cmp.Or(a.Problem, fmt.Errorf("cannot read SSL_CERT_DIR: %w", err))
		}
		for _, entry := range entries {
			path := filepath.Join(dir, entry.Name())
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
				add("SSL_CERT_DIR", path)
			}
		}
	}
	slices.Sort(a.PEM)
	slices.Sort(a.Names)
	return a
}

// systemBundle returns the path of the host's bundle, and adds its distribution's roots to public.
// The path is empty for an unknown distribution.
func (c Caller) systemBundle(public map[string]bool) string {
	if c.Root == "" {
		return ""
	}
	for _, store := range trustStores {
		paths, _ := filepath.Glob(filepath.Join(c.Root, store.public))
		for _, path := range paths {
			blocks, _ := readCertificates(path)
			for _, der := range blocks {
				public[der] = true
			}
		}
		if len(public) > 0 {
			return filepath.Join(c.Root, store.bundle)
		}
	}
	return ""
}

// readCertificates returns the contents of a file's CERTIFICATE blocks, and ignores the rest.
func readCertificates(path string) (blocks []string, err error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > maxBundle) {
		return nil, fmt.Errorf("%q is not a regular file of at most %d MiB", path, maxBundle>>20)
	}
	text, err := os.ReadFile(path)
	// A block may follow a byte order mark, or a concatenated file that lacked its last newline.
	text = []byte(strings.ReplaceAll(string(text), "-----BEGIN ", "\n-----BEGIN "))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			blocks = append(blocks, string(block.Bytes))
		}
	}
	return blocks, err
}

// subjectOf reports whether der is exactly one certificate, and returns its subject's name. Package
// x509 would reject some that OpenSSL accepts, such as those with a negative serial number.
func subjectOf(der string) (string, bool) {
	var certificate struct {
		Signed struct {
			Version   int `asn1:"optional,explicit,tag:0"`
			Serial    *big.Int
			Algorithm pkix.AlgorithmIdentifier
			Issuer    asn1.RawValue
			Validity  struct{ From, Until time.Time }
			Subject   pkix.RDNSequence
		}
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}
	rest, err := asn1.Unmarshal([]byte(der), &certificate)
	var name pkix.Name
	name.FillFromRDNSequence(&certificate.Signed.Subject)
	return cmp.Or(name.CommonName, name.String()), err == nil && len(rest) == 0
}
