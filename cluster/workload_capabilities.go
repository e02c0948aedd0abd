package cluster

import (
	"fmt"
	"slices"
	"strings"
)

// Capabilities changes the Linux capabilities of a container, by their names in capabilities(7).
type Capabilities struct {
	Add  []string `json:"add,omitempty" maxItems:"64" doc:"capabilities to add, such as NET_BIND_SERVICE; those beyond the engine's default set need the tenant's permission for privileged containers"`
	Drop []string `json:"drop,omitempty" maxItems:"64" doc:"capabilities to drop; ALL drops all but those in add"`
}

const maxCapabilities = 64

// DefaultCapabilities returns the capabilities that the Docker Engine gives every container.
func DefaultCapabilities() []string {
	return strings.Fields(`CAP_AUDIT_WRITE CAP_CHOWN CAP_DAC_OVERRIDE CAP_FOWNER CAP_FSETID CAP_KILL
		CAP_MKNOD CAP_NET_BIND_SERVICE CAP_NET_RAW CAP_SETFCAP CAP_SETGID CAP_SETPCAP CAP_SETUID
		CAP_SYS_CHROOT`)
}

// privilegedCapabilities are all others.
var privilegedCapabilities = strings.Fields(`ALL CAP_AUDIT_CONTROL CAP_AUDIT_READ CAP_BLOCK_SUSPEND
	CAP_BPF CAP_CHECKPOINT_RESTORE CAP_DAC_READ_SEARCH CAP_IPC_LOCK CAP_IPC_OWNER CAP_LEASE
	CAP_LINUX_IMMUTABLE CAP_MAC_ADMIN CAP_MAC_OVERRIDE CAP_NET_ADMIN CAP_NET_BROADCAST CAP_PERFMON
	CAP_SYSLOG CAP_SYS_ADMIN CAP_SYS_BOOT CAP_SYS_MODULE CAP_SYS_NICE CAP_SYS_PACCT CAP_SYS_PTRACE
	CAP_SYS_RAWIO CAP_SYS_RESOURCE CAP_SYS_TIME CAP_SYS_TTY_CONFIG CAP_WAKE_ALARM`)

// canonicalCapability accepts what the engine does: any case, with or without CAP_.
func canonicalCapability(name string) string {
	if name = strings.ToUpper(name); name == "ALL" || strings.HasPrefix(name, "CAP_") {
		return name
	}
	return "CAP_" + name
}

// Privileged returns the added capabilities that are not in the default set. c may be nil.
func (c *Capabilities) Privileged() []string {
	if c == nil {
		return nil
	}
	usual := DefaultCapabilities()
	return slices.DeleteFunc(slices.Clone(c.Add), func(name string) bool { return slices.Contains(usual, canonicalCapability(name)) })
}

// NeedsPrivilege reports whether only a tenant with the permission for privileged containers may
// run the workload.
func (s WorkloadSpec) NeedsPrivilege() bool {
	return s.Privileged || len(s.Capabilities.Privileged()) > 0 || len(s.PrivilegedUlimits()) > 0
}

func (s WorkloadSpec) validateCapabilities(problems *Problems) {
	c := s.Capabilities
	switch {
	case c == nil:
		return
	case s.Kind != KindContainer:
		problems.Add("capabilities", "is for containers; a process has none unless it is privileged, and a virtual machine manages its own")
		return
	case len(c.Add) > maxCapabilities || len(c.Drop) > maxCapabilities:
		problems.Add("capabilities", "must add and drop at most %d each", maxCapabilities)
		return
	}
	problems.AddIf(s.Privileged && len(c.Drop) > 0, "capabilities.drop", "has no effect on a privileged container; remove privileged, and add the capabilities that it needs")
	known := append(DefaultCapabilities(), privilegedCapabilities...)
	for n, name := range slices.Concat(c.Add, c.Drop) {
		at, same := fmt.Sprintf("capabilities.add[%d]", n), func(added string) bool { return canonicalCapability(added) == canonicalCapability(name) }
		if n >= len(c.Add) {
			at = fmt.Sprintf("capabilities.drop[%d]", n-len(c.Add))
			problems.AddIf(slices.ContainsFunc(c.Add, same), at, "%.40q is both added and dropped; remove one", name)
		}
		problems.AddIf(!slices.Contains(known, canonicalCapability(name)), at, "%.40q is not a capability; use ALL, or a name from capabilities(7) such as NET_BIND_SERVICE", name)
	}
}
