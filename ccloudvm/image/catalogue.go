package image

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/arch"
)

// Entry is an image of the catalogue.
type Entry struct {
	Name   string
	Title  string // what people call it
	Source Source
	// Debian suite to build it from when the source cannot be reached; "" if it cannot be built
	Suite string
}

// Catalogue lists the known images, for this machine's architecture.
func Catalogue() []Entry { return catalogue(arch.Host()) }

func catalogue(a arch.Arch) []Entry {
	// generic, not genericcloud: the cloud flavour's kernel has no 9p.
	const site = "https://cloud.debian.org/images/cloud/"
	return []Entry{{
		Name: "debian-12", Title: "Debian 12 (bookworm)", Suite: "bookworm",
		Source: Source{
			URL:     site + "bookworm/latest/debian-12-generic-" + a.Name + ".qcow2",
			SumsURL: site + "bookworm/latest/SHA512SUMS",
		},
	}, {
		Name: "debian-13", Title: "Debian 13 (trixie)", Suite: "trixie",
		Source: Source{
			URL:     site + "trixie/latest/debian-13-generic-" + a.Name + ".qcow2",
			SumsURL: site + "trixie/latest/SHA512SUMS",
		},
	}}
}

// Find returns the entry of that name in the [Catalogue].
func Find(name string) (Entry, error) { return Request{Name: name}.entry() }

func (r Request) entry() (Entry, error) {
	a, err := arch.Parse(r.Arch)
	if err != nil {
		return Entry{}, err
	}
	all := catalogue(a)
	if i := slices.IndexFunc(all, func(e Entry) bool { return e.Name == r.Name }); i >= 0 {
		return all[i], nil
	}
	var names []string
	for _, e := range all {
		names = append(names, e.Name)
	}
	return Entry{}, fmt.Errorf("%w %q: choose from %s, or give a URL", ErrUnknown, r.Name, strings.Join(names, ", "))
}
