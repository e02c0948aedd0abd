package edge

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"

	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

// Bounds of the address book.
const (
	maxRemembered = 64
	maxAskers     = 4096
)

// addresses is the content of addressesFile.
type addresses struct {
	// Members are where members were met. They lead back into the edge after a restart or a long
	// partition.
	Members []netip.Addr `json:"members,omitempty"`
	// Askers are the members that have containers here, by id.
	Askers map[string]netip.Addr `json:"askers,omitempty"`
}

func (a addresses) clone() addresses {
	askers := map[string]netip.Addr{}
	maps.Copy(askers, a.Askers)
	return addresses{slices.Clone(a.Members), askers}
}

// addressBook keeps addresses in memory and on disk. Unlike the records they can be learned again,
// so failures are only logged.
type addressBook struct {
	write  func(addresses) error
	logger *slog.Logger

	mu      sync.Mutex
	current addresses // replaced, never changed
	dirty   bool
}

func openAddressBook(dir string, write func(addresses) error, logger *slog.Logger) *addressBook {
	read, err := readFile[addresses](dir, addressesFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		logger.Warn("cannot read the addresses of other members; using those known at joining", "error", err)
		read = addresses{}
	}
	return &addressBook{write: write, logger: logger, current: read}
}

func (b *addressBook) read() addresses {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.current
}

func (b *addressBook) change(change func(*addresses)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := b.current.clone()
	change(&next)
	if !b.dirty && slices.Equal(next.Members, b.current.Members) && maps.Equal(next.Askers, b.current.Askers) {
		return
	}
	err := b.write(next)
	if err != nil && !b.dirty {
		b.logger.Warn("cannot write the addresses of other members", "error", err)
	}
	b.current, b.dirty = next, err != nil
}

// remember adds addresses while there is room. With replace, one more takes the place of a random
// one. That is slow on purpose: addresses beyond a partition must last until it heals.
func (b *addressBook) remember(met []netip.Addr, replace bool) {
	b.change(func(a *addresses) {
		for _, address := range met {
			switch {
			case slices.Contains(a.Members, address):
			case len(a.Members) < maxRemembered:
				a.Members = append(a.Members, address)
			case replace:
				a.Members[rand.N(len(a.Members))], replace = address, false
			}
		}
	})
}

func (b *addressBook) forget(member peer.Ref) {
	b.change(func(a *addresses) {
		a.Members = slices.DeleteFunc(a.Members, func(address netip.Addr) bool { return address == member.Address })
		delete(a.Askers, member.ID)
	})
}

func (a addresses) askers() (refs []peer.Ref) {
	for id, address := range a.Askers {
		refs = append(refs, peer.Ref{ID: id, Address: address})
	}
	return refs
}
