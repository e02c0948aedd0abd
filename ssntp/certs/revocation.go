package certs

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/ssntp"
)

const pemRevocations = "X509 CRL"

// ErrRevoked: the certificate is on the list of its authority.
var ErrRevoked = errors.New("it is revoked")

// Revoke adds serial numbers to the authority's list (RFC 5280) in a PEM file, which it makes if
// necessary. It replaces the file in one step, and waits for others who do that.
func (a *Authority) Revoke(file string, serials ...*big.Int) error {
	unlock, err := lockList(file)
	if err != nil {
		return err
	}
	defer unlock()
	old, err := loadRevocations(file, a.Certificate)
	if errors.Is(err, fs.ErrNotExist) {
		old = &x509.RevocationList{Number: new(big.Int)}
	} else if err != nil {
		return err
	}
	now := time.Now()
	list := &x509.RevocationList{
		Number:     new(big.Int).Add(old.Number, big.NewInt(1)),
		ThisUpdate: now, NextUpdate: a.Certificate.NotAfter, // valid until it is replaced
		RevokedCertificateEntries: old.RevokedCertificateEntries,
	}
	known := serialsOf(old)
	for _, serial := range serials {
		if !known[serial.String()] {
			known[serial.String()] = true
			entry := x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now}
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
		}
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, a.Certificate, a.key)
	if err != nil {
		return fmt.Errorf("certs: sign a list of revoked certificates: %w", err)
	}
	return writeFile(file, encodePEM(pemRevocations, der), 0o644)
}

// RevokeNode revokes every certificate with a node's id, also those whose serial numbers nobody
// remembers, and those that are issued later.
func (a *Authority) RevokeNode(file string, id ssntp.ID) error { return a.Revoke(file, nodeSerial(id)) }

// nodeSerial stands for a node in the list: 2^128 plus its id, which is above the serial number of
// every certificate.
func nodeSerial(id ssntp.ID) *big.Int { return new(big.Int).SetBytes(append([]byte{1}, id[:]...)) }

// lockTimeout is generous: whoever writes a list has the lock for milliseconds.
const lockTimeout = time.Minute

// lockList keeps other writers of a list away, which all add to what is there. The lock is on the
// directory, because the file is replaced.
func lockList(file string) (unlock func(), err error) {
	lock := flock.New(filepath.Dir(file), flock.SetFlag(os.O_RDONLY))
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	if _, err := lock.TryLockContext(ctx, 10*time.Millisecond); err != nil {
		return nil, fmt.Errorf("certs: lock the directory of %s, where another process may be writing: %w", file, err)
	}
	return func() { _ = lock.Unlock() }, nil // the lock goes with the process in any case
}

func loadRevocations(file string, authority *x509.Certificate) (*x509.RevocationList, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("certs: read revoked certificates: %w", err)
	}
	return parseRevocations(file, b, authority)
}

func parseRevocations(file string, b []byte, authority *x509.Certificate) (*x509.RevocationList, error) {
	list, err := x509.ParseRevocationList(derOf(b, pemRevocations))
	if err != nil {
		return nil, fmt.Errorf("certs: %s is not a list of revoked certificates: %w", file, err)
	}
	if err := list.CheckSignatureFrom(authority); err != nil {
		return nil, fmt.Errorf("certs: the list in %s is not of the authority %q: %w", file, authority.Subject.CommonName, err)
	}
	if list.Number == nil {
		list.Number = new(big.Int)
	}
	return list, nil
}

func serialsOf(list *x509.RevocationList) map[string]bool {
	serials := make(map[string]bool)
	for _, entry := range list.RevokedCertificateEntries {
		serials[entry.SerialNumber.String()] = true
	}
	return serials
}

// Revocations is an authority's list of revoked certificates, in a file that may be replaced. Its
// methods may be called from any goroutine.
type Revocations struct {
	file      string
	authority *x509.Certificate
	logger    *slog.Logger

	mu sync.Mutex
	// of the file that was read last, even if it was unusable; nil if there was none
	seen    fs.FileInfo
	revoked map[string]bool
	list    *x509.RevocationList // in force; nil if there is none
}

// WatchRevocations reads a list. As long as there is no file, nothing is revoked. An unreadable
// file, or one of another authority, is an error here. Later it is only logged, and the previous
// list stays in force.
func WatchRevocations(file string, authority *x509.Certificate, logger *slog.Logger) (*Revocations, error) {
	r := &Revocations{file: file, authority: authority, logger: logger}
	if err := r.refresh(); err != nil {
		return nil, err
	}
	return r, nil
}

// Check returns an error that wraps ErrRevoked if a certificate is on the list. It reads the file
// again if that was replaced. It is cheap enough for every request.
func (r *Revocations) Check(certificate *x509.Certificate) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tryRefresh()
	if r.lists(certificate) && bytes.Equal(certificate.RawIssuer, r.authority.RawSubject) {
		return fmt.Errorf("%w (%s, serial %x)", ErrRevoked, certificate.Subject.CommonName, certificate.SerialNumber)
	}
	return nil
}

// lists says whether the list has a certificate, or its node.
func (r *Revocations) lists(certificate *x509.Certificate) bool {
	if r.revoked[certificate.SerialNumber.String()] {
		return true
	}
	identity, err := ssntp.IdentityOf(certificate)
	return err == nil && r.revoked[nodeSerial(identity.ID).String()]
}

// Admit is Check for the field Admit of [ssntp.ServerConfig].
func (r *Revocations) Admit(_ ssntp.Identity, certificate *x509.Certificate) error {
	return r.Check(certificate)
}

// refresh reads the file if it has changed. It reports each bad file once.
func (r *Revocations) refresh() error {
	now, err := os.Stat(r.file)
	if errors.Is(err, fs.ErrNotExist) && r.seen == nil {
		return nil
	}
	if err == nil && r.seen != nil && sameFile(now, r.seen) {
		return nil
	}
	r.seen = now // nil if the file is gone
	if err != nil {
		return fmt.Errorf("certs: read revoked certificates: %w", err)
	}
	list, err := loadRevocations(r.file, r.authority)
	if err != nil {
		return err
	}
	r.enforce(list)
	return nil
}

func (r *Revocations) enforce(list *x509.RevocationList) { r.list, r.revoked = list, serialsOf(list) }

// List is the present list in DER (RFC 5280), for Take on other machines; nil if there is none.
func (r *Revocations) List() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tryRefresh()
	if r.list == nil {
		return nil
	}
	return r.list.Raw
}

// Newer says whether the present list should replace another one (DER), because it is newer, or
// because the other is not the authority's.
func (r *Revocations) Newer(than []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tryRefresh()
	if r.list == nil {
		return false
	}
	other, err := parseRevocations("the other list", encodePEM(pemRevocations, than), r.authority)
	return err != nil || r.list.Number.Cmp(other.Number) > 0
}

// Take puts a list from another machine into force, and into the file. Only the authority can make
// one, and a list older than the present one changes nothing. If the file cannot be written, the
// list is in force until this process ends.
func (r *Revocations) Take(der []byte) error {
	list, err := parseRevocations("what was received", encodePEM(pemRevocations, der), r.authority)
	if err != nil {
		return err
	}
	if !r.adopt(list) {
		return nil
	}
	if err := r.keep(list); err != nil {
		return fmt.Errorf("certs: store revoked certificates: %w", err)
	}
	return nil
}

// adopt puts a list into force if it is newer than the present one.
func (r *Revocations) adopt(list *x509.RevocationList) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tryRefresh()
	if r.list != nil && list.Number.Cmp(r.list.Number) <= 0 {
		return false
	}
	r.enforce(list)
	return true
}

// keep writes a list to the file, unless somebody has written a newer one there meanwhile.
func (r *Revocations) keep(list *x509.RevocationList) error {
	unlock, err := lockList(r.file)
	if err != nil {
		return err
	}
	defer unlock()
	if there, err := loadRevocations(r.file, r.authority); err == nil && there.Number.Cmp(list.Number) >= 0 {
		return nil
	}
	return writeFile(r.file, encodePEM(pemRevocations, list.Raw), 0o644)
}

func (r *Revocations) tryRefresh() {
	if err := r.refresh(); err != nil {
		r.logger.Error("cannot use the new list of revoked certificates; the previous one stays in force", "file", r.file, "error", err)
	}
}
