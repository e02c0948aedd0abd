package payload

import (
	"net/netip"
	"slices"
)

// Project is a DNS scope: the aliases of its members resolve only for their instances.
type Project struct {
	Members []ProjectMember `cbor:"1,keyasint"`
}

// ProjectMember is a service of a project. One without an address stands for the project's jobs.
type ProjectMember struct {
	Address   netip.Addr   `cbor:"1,keyasint,omitzero"` // virtual
	Aliases   []string     `cbor:"2,keyasint,omitempty"`
	Instances []netip.Addr `cbor:"3,keyasint,omitempty"` // IPv4, whether they run or not
	// those of Instances that ask other servers for names outside the cluster
	OwnDNS []netip.Addr `cbor:"4,keyasint,omitempty"`
}

// Equal compares all fields.
func (p Project) Equal(o Project) bool {
	return slices.EqualFunc(p.Members, o.Members, func(a, b ProjectMember) bool {
		return a.Address == b.Address && slices.Equal(a.Aliases, b.Aliases) && slices.Equal(a.Instances, b.Instances) && slices.Equal(a.OwnDNS, b.OwnDNS)
	})
}
