package forward

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
)

// Status describes one forward.
type Status struct {
	Address  netip.Addr `json:"address"` // on the host
	Host     int        `json:"host"`
	Guest    int        `json:"guest"`
	Protocol string     `json:"protocol"` // tcp or udp
	Auto     bool       `json:"auto"`
	Active   bool       `json:"active"`
	Reason   string     `json:"reason,omitempty"` // why it is not active, with the remedy
}

// Report describes the forwards of an instance.
type Report struct {
	Forwards []Status `json:"forwards"`
	// Limited says why only QEMU's forwards work at present.
	Limited string `json:"limited,omitempty"`
	// Granted answers [OnLocalhost].
	Granted Localhost `json:"granted,omitempty"`
}

// Describe reports static forwards for which no forwarder runs. reason says why one is not active,
// or is empty.
func Describe(static []qemu.Forward, reason func(qemu.Forward) string) Report {
	reasons := map[rule]string{}
	for _, f := range static {
		reasons[rule{Forward: f}] = reason(f)
	}
	return report(reasons)
}

func (f *Forwarder) report() Report {
	f.mu.Lock()
	defer f.mu.Unlock()
	reasons, forwarded := map[rule]string{}, map[port]bool{}
	for _, static := range f.config.Static {
		reasons[rule{Forward: static}], forwarded[inGuest(static)] = "", true
	}
	for r := range f.relays {
		reasons[r] = ""
		if r.Protocol == tcp && f.link.prohibited.Load() {
			reasons[r] = "the guest's sshd prohibits forwarding; set AllowTcpForwarding yes in its sshd_config and restart the instance"
		}
	}
	for r, refusal := range f.refusals {
		if !r.auto || !forwarded[inGuest(r.Forward)] { // else the remedy has been applied
			reasons[r] = f.config.forBrowsers(r.Forward, refusal)
		}
	}
	out := report(reasons)
	switch {
	case !f.config.needsAgent():
	case f.failure != nil:
		out.Limited = f.failure.Error()
	case f.listeners == nil:
		out.Limited = "the supervisor is still connecting to the guest's sshd"
	}
	return out
}

func report(reasons map[rule]string) Report {
	list := make([]Status, 0, len(reasons))
	for r, reason := range reasons {
		list = append(list, Status{
			Address:  r.Host.Addr(),
			Host:     int(r.Host.Port()),
			Guest:    int(r.Guest),
			Protocol: r.Protocol,
			Auto:     r.auto,
			Active:   reason == "",
			Reason:   reason,
		})
	}
	slices.SortFunc(list, func(a, b Status) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Protocol, b.Protocol), a.Address.Compare(b.Address), cmp.Compare(a.Guest, b.Guest))
	})
	return Report{Forwards: list}
}
