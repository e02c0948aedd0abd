package nouns

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Grants let a tenant's containers use directories and devices of nodes.
var Grants = Noun[api.Grant]{
	Plural:   "grants",
	Name:     func(g api.Grant) string { return g.Name },
	Tenant:   func(g api.Grant) string { return g.Tenant },
	Columns:  "name, resource, access, nodes, age, id",
	Details:  "name, directory, device, access, shared, nodes, mount points, used by, warnings, tenant, created, id",
	Optional: "directory, device, mount points, warnings",
	Values: map[string]func(api.Grant) string{
		"resource":     api.Grant.Source,
		"directory":    func(g api.Grant) string { return g.Directory },
		"device":       func(g api.Grant) string { return g.Device },
		"access":       grantAccess,
		"nodes":        func(g api.Grant) string { return cmp.Or(commaList(g.Nodes, grantHost), "none") },
		"mount points": mountPoints,
		"used by": func(g api.Grant) string {
			return commaList(g.Users, func(u api.GrantUser) string { return u.Kind + " " + u.Name })
		},
		"warnings": func(g api.Grant) string { return strings.Join(GrantWarnings(g), "; ") },
		"age":      func(g api.Grant) string { return Age(g.Created) },
	},
	List:   (*client.Client).Grants,
	Get:    (*client.Client).Grant,
	Remove: (*client.Client).DeleteGrant,
}

func commaList[T any](items []T, text func(T) string) string {
	texts := make([]string, len(items))
	for k, item := range items {
		texts[k] = text(item)
	}
	return strings.Join(texts, ", ")
}

func grantHost(n api.GrantNode) string { return cmp.Or(n.Hostname, n.Node) }

func grantAccess(g api.Grant) string {
	switch {
	case g.Device != "":
		return "device"
	case g.Writable:
		return "writable"
	}
	return "read-only"
}

func mountPoints(g api.Grant) string {
	mounted := slices.DeleteFunc(slices.Clone(g.Nodes), func(n api.GrantNode) bool { return n.MountPoint == "" })
	return commaList(mounted, func(n api.GrantNode) string { return n.MountPoint + " on " + grantHost(n) })
}

// GrantWarnings returns the warnings of a grant's nodes.
func GrantWarnings(g api.Grant) (warnings []string) {
	for _, n := range g.Nodes {
		for _, text := range n.Warnings {
			warnings = append(warnings, "node "+grantHost(n)+": "+text)
		}
	}
	return warnings
}

// HostPath removes the final slashes that a shell's completion adds to a directory.
func HostPath(typed string) string { return cmp.Or(strings.TrimRight(typed, "/"), typed) }

func hostMounts(mounts []cluster.HostMount) string {
	return commaList(mounts, func(m cluster.HostMount) string { return grantUse(cluster.Device(m)) })
}

func devices(all []cluster.Device) string { return commaList(all, grantUse) }

func grantUse(d cluster.Device) string {
	text := path.Join(d.Grant, d.Subpath)
	if d.Target != "" {
		text += " at " + d.Target
	}
	if d.ReadOnly {
		text += " (read-only)"
	}
	return text
}
