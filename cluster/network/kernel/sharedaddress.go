package kernel

import (
	"io"
	"slices"

	"github.com/ciaocloud/ciao/cluster/network"
)

// shared is what a CNCI uses of its machine.
type shared struct {
	machine *machineSpace
	address *machineAddress
	ports   *publisher
}

func openShared(config SharedAddress, table string) (*shared, error) {
	machine, err := openMachine(config.Machine)
	if err != nil {
		return nil, err
	}
	return &shared{
		machine: machine,
		address: &machineAddress{links: machine.links, link: config.Link, wanted: config.Address},
		ports:   &publisher{machine: machine.namespace, table: table, held: map[network.MachinePort]io.Closer{}},
	}, nil
}

// adapt is the wanted state behind a machine's address. The tenant does not reach the machine's
// network, where the other machines are. There are no external IPs: that network would have to
// grant them.
func (s *shared) adapt(wanted network.CNCI) (network.CNCI, []network.Unclaimed) {
	var unable []network.Unclaimed
	for _, m := range wanted.Mappings {
		unable = append(unable, network.Unclaimed{External: m.External,
			Problem: "external IPs do not work where subnets share their machine's address; publish a port, or ask the operator for network.external: own"})
	}
	wanted.Mappings, wanted.Lent = nil, nil
	wanted.Blocked = append(slices.Clone(wanted.Blocked), s.address.last.Masked())
	return wanted, unable
}
