package edgeapi

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// MaxMemberPorts is how many ports one member publishes for all its containers.
const MaxMemberPorts = 512

// MemberPort is a port of a member's address.
type MemberPort struct {
	Number uint16 `json:"number"`
	UDP    bool   `json:"udp,omitempty"` // otherwise TCP
}

func (p MemberPort) String() string {
	if p.UDP {
		return fmt.Sprintf("%d/%s", p.Number, cluster.UDP)
	}
	return fmt.Sprintf("%d/%s", p.Number, cluster.TCP)
}

// Ports that no container gets, even while nothing listens on them.
const (
	sshPort       = 22
	firstCiaoPort = 8888 // ciao's ports end with Port
)

// Reserved reports whether the port belongs to SSH or to ciao.
func (p MemberPort) Reserved() bool {
	return p.Number == sshPort && !p.UDP || p.Number >= firstCiaoPort && p.Number <= Port
}

// NamedPorts returns the ports that a valid container asks for by number.
func (c Container) NamedPorts() (ports []MemberPort) {
	for _, spec := range c.Spec().Ports {
		for n := 0; spec.Named() && n < spec.Count(); n++ {
			ports = append(ports, MemberPort{Number: uint16(spec.Published + n), UDP: spec.Protocol == cluster.UDP})
		}
	}
	return ports
}
