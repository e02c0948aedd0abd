package certs

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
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

// ErrKeyRevoked is the ErrRevoked of a certificate whose [KeyID] is on the list.
var ErrKeyRevoked = fmt.Errorf("%w", ErrRevoked)

// Revoke adds serial numbers to the authority's list (RFC 5280) in a PEM file, which it creates if
// necessary. It replaces the file atomically, and waits for other writers.
func (a *Authority) Revoke(file string, serials ...*big.Int) error {
	unlock, err := lockList(file)
	if err != nil {
		return err
	}
	defer unlock()
	old, err := loadRevocations(file, a.all.trusted)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	now := time.Now()
	list := &x509.RevocationList{
		Number:     big.NewInt(1),
		ThisUpdate: now,
		NextUpdate: a.Certificate.NotAfter, // valid until it is replaced
	}
	known := make(map[string]bool)
	add := func(serial *big.Int, revoked time.Time) {
		if !known[serial.String()] {
			known[serial.String()] = true
			entry := x509.RevocationListEntry{SerialNumber: serial, RevocationTime: revoked}
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
		}
	}
	if len(old) > 0 {
		list.Number.Add(list.Number, old[0].Number)
	}
	for _, fork := range old {
		for _, entry := range fork.RevokedCertificateEntries {
			add(entry.SerialNumber, entry.RevocationTime)
		}
	}
	for _, serial := range serials {
		add(serial, now)
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, a.Certificate, a.key.signer)
	if err != nil {
		return fmt.Errorf("certs: sign a list of revoked certificates: %w", err)
	}
	return writeFile(file, encodePEM(pemRevocations, der), 0o644)
}

// MergeRevocations replaces forked lists in a file with one that supersedes them all. Lists fork
// when two machines revoke before either has heard of the other's list. It does nothing if the file
// is missing or has one list.
func (a *Authority) MergeRevocations(file string) error {
	if b, _ := os.ReadFile(file); len(revocationBlocks(b)) < 2 {
		return nil // Revocations reports an unreadable file
	}
	return a.Revoke(file)
}

// RevokeNode revokes every certificate with a node's id, also those whose serial numbers nobody
// remembers, and those that are issued later.
func (a *Authority) RevokeNode(file string, id ssntp.ID) error { return a.Revoke(file, nodeSerial(id)) }

// KeyID identifies a certificate's key. [Authority.RevokeNode] with this id revokes all
// certificates for that key, including its earlier and later renewals.
func KeyID(certificate *x509.Certificate) (id ssntp.ID) {
	digest := sha256.Sum256(certificate.RawSubjectPublicKeyInfo)
	copy(id[:], digest[:])
	return id
}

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

// Revocations is an authority's list of revoked certificates, in a file that may be replaced. Its
// methods may be called from any goroutine.
type Revocations struct {
	file    string
	trusted func() Trust
	logger  *slog.Logger

	mu sync.Mutex
	// of the file that was read last, even if it was unusable; nil if there was none
	seen    fs.FileInfo
	revoked map[string]bool
	lists   forks // in force
}

// WatchRevocations reads a list. As long as there is no file, nothing is revoked. An unreadable
// file, or one of another authority, is an error here. Later it is only logged, and the previous
// list stays in force.
func WatchRevocations(file string, authority *x509.Certificate, logger *slog.Logger) (*Revocations, error) {
	return FollowRevocations(file, func() Trust { return Trust{authority} }, logger)
}

// FollowRevocations is WatchRevocations for CAs that may change; see [FollowTrust].
func FollowRevocations(file string, trusted func() Trust, logger *slog.Logger) (*Revocations, error) {
	r := &Revocations{file: file, trusted: trusted, logger: logger}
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
	if why := r.find(certificate); why != nil && certificate.Issuer.CommonName == r.lists[0].Issuer.CommonName {
		return fmt.Errorf("%w (%s, serial %x)", why, certificate.Subject.CommonName, certificate.SerialNumber)
	}
	return nil
}

// Has reports whether a serial number is on the list.
func (r *Revocations) Has(serial *big.Int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tryRefresh()
	return r.revoked[serial.String()]
}

// HasID reports whether a node's id or a [KeyID] is on the list.
func (r *Revocations) HasID(id ssntp.ID) bool { return r.Has(nodeSerial(id)) }

// find returns an error if the list has a certificate, its key or its node.
func (r *Revocations) find(certificate *x509.Certificate) error {
	switch {
	case len(r.revoked) == 0:
		return nil
	case r.revoked[nodeSerial(KeyID(certificate)).String()]:
		return ErrKeyRevoked
	case r.revoked[certificate.SerialNumber.String()]:
		return ErrRevoked
	}
	if identity, err := ssntp.IdentityOf(certificate); err == nil && r.revoked[nodeSerial(identity.ID).String()] {
		return ErrRevoked
	}
	return nil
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
	lists, err := loadRevocations(r.file, r.trusted())
	if err != nil {
		return err
	}
	r.enforce(lists)
	return nil
}

func (r *Revocations) enforce(lists forks) { r.lists, r.revoked = lists, serialsOf(lists...) }

// List is the present list in DER (RFC 5280), for Take on other machines; nil if there is none.
func (r *Revocations) List() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tryRefresh()
	if len(r.lists) == 0 {
		return nil
	}
	return r.lists[0].Raw
}

// Newer says whether the present list should replace another one (DER), because it is newer, or
// because the other is not the authority's.
func (r *Revocations) Newer(than []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tryRefresh()
	if len(r.lists) == 0 {
		return false
	}
	other, err := parseRevocations("the other list", than, r.trusted().signed)
	return err != nil || r.lists[0].Number.Cmp(other.Number) > 0
}

// Take puts a list from another machine into force, and into the file. Only the authority can make
// one. Nothing that was revoked becomes valid again: a list that lacks present entries is kept
// beside the present one, until [Authority.MergeRevocations] joins them. If the file cannot be
// written, the list is in force until this process ends.
func (r *Revocations) Take(der []byte) error {
	list, err := parseRevocations("what was received", der, r.trusted().signed)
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

// adopt puts a list into force, unless a present one supersedes it.
func (r *Revocations) adopt(list *x509.RevocationList) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tryRefresh()
	lists, changed := r.lists.with(list)
	if changed {
		r.enforce(lists)
	}
	return changed
}

// keep adds a list to the file, which others may have written meanwhile.
func (r *Revocations) keep(list *x509.RevocationList) error {
	unlock, err := lockList(r.file)
	if err != nil {
		return err
	}
	defer unlock()
	there, err := loadRevocations(r.file, r.trusted())
	if err != nil { // a missing or unusable file is replaced with what is in force
		r.mu.Lock()
		there = r.lists
		r.mu.Unlock()
	}
	lists, changed := there.with(list)
	if err == nil && !changed {
		return nil
	}
	return writeFile(r.file, lists.encode(), 0o644)
}

func (r *Revocations) tryRefresh() {
	if err := r.refresh(); err != nil {
		r.logger.Error("cannot use the new list of revoked certificates; the previous one stays in force", "file", r.file, "error", err)
	}
}
