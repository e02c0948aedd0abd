package certs

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"slices"
)

// forks are revocation lists of one authority of which none supersedes another, the highest number
// first. There is normally one. A file has a PEM block for each, and all of them are in force.
type forks []*x509.RevocationList

// with adds a list and drops those that it supersedes.
func (f forks) with(list *x509.RevocationList) (next forks, changed bool) {
	for _, old := range f {
		if supersedes(old, list) {
			return f, false
		}
		if !supersedes(list, old) {
			next = append(next, old)
		}
	}
	next = append(next, list)
	slices.SortStableFunc(next, func(a, b *x509.RevocationList) int { return b.Number.Cmp(a.Number) })
	return next, true
}

// supersedes says whether a list is not older than another and has all of its entries.
func supersedes(list, other *x509.RevocationList) bool {
	serials := serialsOf(list)
	lacks := func(entry x509.RevocationListEntry) bool { return !serials[entry.SerialNumber.String()] }
	return list.Number.Cmp(other.Number) >= 0 && !slices.ContainsFunc(other.RevokedCertificateEntries, lacks)
}

func serialsOf(lists ...*x509.RevocationList) map[string]bool {
	serials := make(map[string]bool)
	for _, list := range lists {
		for _, entry := range list.RevokedCertificateEntries {
			serials[entry.SerialNumber.String()] = true
		}
	}
	return serials
}

func (f forks) encode() (b []byte) {
	for _, list := range f {
		b = append(b, encodePEM(pemRevocations, list.Raw)...)
	}
	return b
}

func loadRevocations(file string, trusted Trust) (forks, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("certs: read revoked certificates: %w", err)
	}
	var lists forks
	for _, der := range revocationBlocks(b) {
		list, err := parseRevocations(file, der, trusted.kept)
		if err != nil {
			return nil, err
		}
		lists, _ = lists.with(list)
	}
	return lists, nil
}

// revocationBlocks returns the DER of each list in a file. A file without PEM blocks is DER itself.
func revocationBlocks(b []byte) (all [][]byte) {
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == pemRevocations {
			all = append(all, block.Bytes)
		}
	}
	if all == nil {
		return [][]byte{b}
	}
	return all
}

func parseRevocations(source string, der []byte, check func(*x509.RevocationList) error) (*x509.RevocationList, error) {
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return nil, fmt.Errorf("certs: %s is not a list of revoked certificates: %w", source, err)
	}
	if err := check(list); err != nil {
		return nil, fmt.Errorf("certs: the list in %s is not of %w", source, err)
	}
	if list.Number == nil {
		list.Number = new(big.Int)
	}
	return list, nil
}
