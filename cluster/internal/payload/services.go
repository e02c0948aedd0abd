package payload

import (
	"net/netip"
	"slices"
)

// Service is a name and a virtual address that a CNCI balances over endpoints. An instance that is
// being stopped or deleted is in neither list.
type Service struct {
	Name    string     `cbor:"1,keyasint"`
	Address netip.Addr `cbor:"2,keyasint"`
	// IPv4 addresses of the instances that are backends while they pass the CNCI's probes
	Candidates []netip.Addr `cbor:"3,keyasint,omitempty"`
	// those of the running instances whose health command does not pass
	Unready []netip.Addr   `cbor:"4,keyasint,omitempty"`
	Single  bool           `cbor:"5,keyasint,omitempty"` // its count is 1
	Ports   []EndpointPort `cbor:"6,keyasint,omitempty"`
	// with Single: outside clients reach an unready instance, too
	Lenient bool `cbor:"75,keyasint,omitempty"`
}

// Equal compares all fields.
func (s Service) Equal(o Service) bool {
	return s.Name == o.Name && s.Address == o.Address && s.Single == o.Single && s.Lenient == o.Lenient &&
		slices.Equal(s.Candidates, o.Candidates) && slices.Equal(s.Unready, o.Unready) && slices.Equal(s.Ports, o.Ports)
}
