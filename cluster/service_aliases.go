package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Bounds of aliases. A CNCI's configuration holds all those of its subnet in one frame.
const (
	MaxAliases          = 32       // of a service
	MaxTenantAliasBytes = 64 << 10 // of all services of a tenant; see ServiceSpec.AliasBytes
	maxAliasLength      = 253      // of a DNS name (RFC 1035)
)

// MaxAwait is the longest that instances wait for an [Awaited] service.
const MaxAwait = 30 * time.Second

// Awaited is a service that a client is about to create. The instances of the service that awaits
// it start only when its aliases resolve, or at Until.
type Awaited struct {
	Service string    `json:"service,omitempty"` // name
	Until   time.Time `json:"until,omitzero"`
}

// AliasBytes is the total length of the aliases, with one separator for each.
func (s ServiceSpec) AliasBytes() (n int) {
	for _, alias := range s.Aliases {
		n += len(alias) + 1
	}
	return n
}

var aliasPattern = lazyregexp.New(`^[\w-]{1,63}(\.[\w-]{1,63})*$`)

// ValidAlias reports whether a service can have the alias.
func ValidAlias(alias string) bool {
	return len(alias) <= maxAliasLength && aliasPattern.MatchString(alias)
}

func (p *Problems) addAliases(s ServiceSpec) {
	if len(s.Aliases) > MaxAliases {
		p.Add("aliases", "must be at most %d", MaxAliases)
		return
	}
	p.AddIf(len(s.Aliases) > 0 && s.Project == "", "aliases", "resolve only within a project; give the manifest a name, or set project")
	for i, alias := range s.Aliases {
		path := fmt.Sprintf("aliases[%d]", i)
		switch {
		case !ValidAlias(alias):
			p.Add(path, "%.70q is not a DNS name; use at most %d letters, digits, hyphens, underscores and dots, with 1 to 63 characters between dots", alias, maxAliasLength)
		case slices.ContainsFunc(s.Aliases[:i], func(other string) bool { return strings.EqualFold(alias, other) }):
			p.Add(path, "%.70q is already listed, and case does not matter; remove one of the two", alias)
		}
	}
}
