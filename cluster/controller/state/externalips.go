package state

import (
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// DetachInstanceIPs detaches the external IPs of an instance that is being removed.
func DetachInstanceIPs(tx store.Tx, instance string) error {
	return detach(tx, ExternalIPs.By(tx, ByInstance, instance))
}

// DetachServiceIPs detaches the external IPs of a service that is being deleted. The tenant keeps
// them. It writes at most cluster.MaxExternalIPsPerInstance rows.
func DetachServiceIPs(tx store.Tx, service string) error {
	return detach(tx, ExternalIPs.By(tx, ByService, service))
}

func detach(tx store.Tx, rows iter.Seq[cluster.ExternalIP]) (err error) {
	for row := range rows {
		if row.Attached() {
			row.State, row.Reason = cluster.ExternalUnmapping, ""
			err = errors.Join(err, ExternalIPs.Put(tx, row))
		}
	}
	return err
}

// ExternalIPTarget names what an external IP is attached to, for messages: "service web".
func ExternalIPTarget(r store.Reader, row cluster.ExternalIP) string {
	if row.Service != "" {
		return "service " + ServiceName(r, row.Service)
	}
	return "instance " + InstanceName(r, row.Instance)
}

// IPv4Of is the IPv4 address of an instance, or of a node on the underlay, where its tunnels end;
// invalid without one.
func IPv4Of(addresses []netip.Addr) netip.Addr {
	return AddressFor(netip.IPv4Unspecified(), addresses)
}

// AddressFor is the address of an instance to which an external one leads, of the same family;
// invalid without one.
func AddressFor(external netip.Addr, addresses []netip.Addr) netip.Addr {
	if i := slices.IndexFunc(addresses, func(a netip.Addr) bool { return a.Is4() == external.Is4() }); i >= 0 {
		return addresses[i]
	}
	return netip.Addr{}
}

// releaseExternalIPs completes all detaches in a subnet that is being removed, because no CNCI is
// left that could have the addresses.
func releaseExternalIPs(tx store.Tx, subnet string) error {
	for row := range ExternalIPs.By(tx, bySubnet, subnet) {
		if err := SettleExternalIP(tx, row, cluster.ExternalReserved, ""); err != nil {
			return err
		}
	}
	return nil
}

func unmapped(row cluster.ExternalIP) cluster.ExternalIP {
	row.Instance, row.Service, row.Subnet, row.State, row.Reason = "", "", "", cluster.ExternalReserved, ""
	return row
}

// MovesOn reports whether an external IP that is being unmapped goes to an instance of another
// subnet next.
func MovesOn(r store.Reader, row cluster.ExternalIP) bool {
	if row.State != cluster.ExternalUnmapping || row.Instance == "" {
		return false
	}
	next, err := Instances.Get(r, row.Instance)
	return err == nil && next.Subnet != row.Subnet && next.Desired != cluster.WantDeleted
}

// movedOn is an external IP that its old CNCI has let go, on its way to the next instance.
func movedOn(r store.Reader, row cluster.ExternalIP) cluster.ExternalIP {
	next, err := Instances.Get(r, row.Instance)
	if err != nil {
		return unmapped(row)
	}
	row.Subnet, row.State, row.Reason = next.Subnet, cluster.ExternalMapping, ""
	return row
}

// SettleExternalIP records what has become of an external IP, with its event.
func SettleExternalIP(tx store.Tx, row cluster.ExternalIP, state cluster.ExternalIPState, reason string) error {
	before := row
	row.State, row.Reason = state, reason
	event := cluster.Event{Severity: cluster.Error, Tenant: row.Tenant, Instance: row.Instance}
	switch {
	case state == cluster.ExternalReserved && MovesOn(tx, before):
		row = movedOn(tx, before)
	case state == cluster.ExternalReserved:
		row = unmapped(before)
		event.Severity, event.Reason, event.Message = cluster.Info, "Unmapped", fmt.Sprintf("External IP %s was detached.", row.Address)
	case state == cluster.ExternalMapped && before.State != state:
		event.Severity, event.Reason, event.Message = cluster.Info, "Mapped", fmt.Sprintf("External IP %s reaches %s.", row.Address, ExternalIPTarget(tx, row))
	case state == cluster.ExternalFailed && (before.State != state || before.Reason != reason):
		event.Reason, event.Message = "MappingFailed", fmt.Sprintf("External IP %s does not reach %s: %s", row.Address, ExternalIPTarget(tx, row), reason)
	case state == cluster.ExternalUnmapping && reason != "":
		event.Reason, event.Message = "UnmappingFailed", fmt.Sprintf("External IP %s is not detached yet: %s", row.Address, reason)
	}
	return errors.Join(PutEvent(tx, event), ExternalIPs.Put(tx, row))
}
