package client

import (
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
)

// addressBook has the controllers that a client knows, as host:port. All copies of a client share
// one.
type addressBook struct {
	given []*url.URL // by the user; they are never dropped
	// save, if set, stores the result of remembered after it has changed.
	save func(addresses []string)

	mu      sync.Mutex
	last    string   // answered last, or is to be tried first
	learned []string // from the cluster
}

func newAddressBook(config Config) (*addressBook, error) {
	given, err := config.urls()
	if err != nil {
		return nil, err
	}
	b := &addressBook{given: given, last: given[0].Host, learned: parseLearned(config.Learned)}
	if len(b.learned) > 0 {
		b.last = b.learned[0]
	}
	return b, nil
}

// parseLearned reads a list of host:port. It skips anything else, because a damaged list must not
// keep a user from the address that they gave.
func parseLearned(list string) (addresses []string) {
	for _, address := range splitList(list) {
		parsed, err := url.Parse("https://" + address)
		if err == nil && parsed.Host == address && parsed.Hostname() != "" && parsed.Port() != "" && len(addresses) <= cluster.MaxControllers {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

func splitList(list string) (items []string) {
	for item := range strings.SplitSeq(list, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// appendNew appends the addresses that the list does not have yet.
func appendNew(list []string, addresses ...string) []string {
	for _, address := range addresses {
		if !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	return list
}

// all returns the addresses in the order in which they are dialled.
func (b *addressBook) all() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	addresses := appendNew([]string{b.last}, b.learned...)
	for _, given := range b.given {
		addresses = appendNew(addresses, given.Host)
	}
	return addresses
}

// baseOf returns an address as a URL, with the path that the user gave for it.
func (b *addressBook) baseOf(address string) *url.URL {
	for _, given := range b.given {
		if given.Host == address {
			return given
		}
	}
	return &url.URL{Scheme: "https", Host: address}
}

// answered records that a controller serves requests. If listed is set, controllers replaces what
// was learned before.
func (b *addressBook) answered(address string, listed bool, controllers string) {
	b.mu.Lock()
	before := b.remembered()
	if b.last = address; listed {
		b.learned = parseLearned(controllers)
	}
	after := b.remembered()
	b.mu.Unlock()
	if b.save != nil && !slices.Equal(before, after) {
		b.save(after)
	}
}

// remembered returns the addresses to save for the next client: the one that answered last, and
// then the learned ones. The latter are sorted, so that a change of leader causes no write.
func (b *addressBook) remembered() []string {
	addresses := appendNew([]string{b.last}, slices.Sorted(slices.Values(b.learned))...)
	if len(addresses) == 1 && b.last == b.given[0].Host {
		return nil
	}
	return addresses
}

// Learn sets Learned to first, the host:port to try first, followed by the addresses that c has
// learned from the cluster. Learned is empty for a lone controller at the login's own address.
func (l *Login) Learn(c *Client, first string) {
	book, err := newAddressBook(Config{Controller: l.Controller})
	if err != nil {
		return // its client reports that
	}
	c.book.mu.Lock()
	defer c.book.mu.Unlock()
	book.last, book.learned = first, c.book.learned
	l.Learned = strings.Join(book.remembered(), ",")
}
