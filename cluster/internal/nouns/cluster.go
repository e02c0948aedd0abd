package nouns

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Nodes are the machines that run instances.
var Nodes = Noun[api.Node]{
	Plural:  "nodes",
	Name:    func(n api.Node) string { return n.Hostname },
	Columns: "hostname, state, roles, kinds, labels, running, vcpus, memory, disk, load, underlay, seen, id, architecture, storages, not reached, reason",
	Values: map[string]func(api.Node) string{
		"reason":  nodeReason,
		"running": func(n api.Node) string { return fmt.Sprintf("%d/%d", n.Running, n.Instances) },
		"vcpus":   func(n api.Node) string { return allocated(n.VCPUsAllocated, n.VCPUsLimit, n.VCPUs, "") },
		"memory": func(n api.Node) string {
			return allocated(float64(n.MemoryMiBAllocated), float64(n.MemoryMiBLimit), float64(n.MemoryMiB), " MiB")
		},
		"disk": func(n api.Node) string {
			return allocated(float64(n.DiskMiBAllocated), float64(n.DiskMiBLimit), float64(n.DiskMiB), " MiB")
		},
		"load":        func(n api.Node) string { return Load(n.Load) },
		"seen":        func(n api.Node) string { return Age(n.Seen) },
		"not reached": func(n api.Node) string { return n.Unreached },
	},
	List:   func(c *client.Client, ctx context.Context) ([]api.Node, error) { return c.Nodes(ctx, "") },
	Get:    (*client.Client).Node,
	Remove: (*client.Client).DeleteNode,

	Attention: func(n api.Node) *cluster.Concern { return n.Attention },
}

func nodeReason(n api.Node) string {
	reason := reasonOr(n.Reason, n.Attention)
	switch {
	case n.Remaining.Items == 0:
		return reason
	case reason == "":
		return "evacuating: " + Emptying(n)
	}
	return "evacuating: " + Emptying(n) + "; " + reason
}

// allocated formats an amount and its limit, and the physical capacity if that differs.
func allocated(amount, limit, capacity float64, unit string) string {
	text := terminal.Text(amount) + "/" + terminal.Text(limit) + unit
	if limit != capacity {
		text += " (has " + terminal.Text(capacity) + ")"
	}
	return text
}

// Tenants own all other resources.
var Tenants = Noun[api.Tenant]{
	Plural:  "tenants",
	Name:    func(t api.Tenant) string { return t.Name },
	Columns: "name, id, subnet bits, privileged containers, created",
	Details: "name, id, subnet bits, privileged containers, require second factor, created",
	List:    (*client.Client).Tenants,
	Get:     (*client.Client).Tenant,
	Remove:  (*client.Client).DeleteTenant,
}

// Pools are the ranges of external IPs.
var Pools = Noun[api.Pool]{
	Plural:  "pools",
	Name:    func(p api.Pool) string { return p.Name },
	Columns: "name, free, total, addresses, id",
	Values: map[string]func(api.Pool) string{
		"free": func(p api.Pool) string {
			if len(p.Addresses) == 0 && p.Total > 0 { // a tenant learns only whether there is room
				return Yes(p.Free > 0)
			}
			return strconv.Itoa(p.Free)
		},
	},
	List:   (*client.Client).Pools,
	Get:    (*client.Client).Pool,
	Remove: (*client.Client).DeletePool,
}

// Tokens let machines join the cluster.
var Tokens = Noun[api.Token]{
	Plural:  "tokens",
	Name:    func(t api.Token) string { return t.ID },
	Order:   func(a, b api.Token) int { return a.Created.Compare(b.Created) },
	Columns: "id, valid for, created, expires",
	Values:  map[string]func(api.Token) string{"valid for": func(t api.Token) string { return TimeLeft(t.Expires) }},
	List:    (*client.Client).Tokens,
	Get:     (*client.Client).Token,
	Remove:  (*client.Client).DeleteToken,
}

// Certificates are the client certificates of users and operators.
var Certificates = Noun[api.Certificate]{
	Plural: "certificates",
	Name:   func(c api.Certificate) string { return c.Name },
	Order: func(a, b api.Certificate) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), a.Expires.Compare(b.Expires))
	},
	Columns: "name, role, tenant, serial, expires, revoked, machine, issuer",
	Values: map[string]func(api.Certificate) string{
		"role": func(c api.Certificate) string {
			if c.UserDeleted {
				return "deleted user"
			}
			return strings.TrimSpace(c.Role + " " + c.User)
		},
		"tenant": func(c api.Certificate) string { return strings.Join(c.TenantNames, ",") },
	},
	List: (*client.Client).Certificates,
	Get:  (*client.Client).Certificate,
}

// maxNamed is the maximum number of entries of Node.Staying that an error message lists.
const maxNamed = 5

// Staying returns an error that lists the resources that cannot leave a node, with the reasons and
// a remedy. It returns nil if there are none.
func Staying(node api.Node) error {
	if len(node.Staying) == 0 {
		return nil
	}
	var named []string
	for _, stay := range node.Staying[:min(maxNamed, len(node.Staying))] {
		named = append(named, fmt.Sprintf("%s of tenant %s stays: %s", strings.TrimSpace(stay.Noun+" "+stay.Name), stay.Tenant, stay.Reason))
	}
	if more := len(node.Staying) - len(named); more > 0 {
		named = append(named, fmt.Sprintf("%d more stay, which `ciao show node -o json` names", more))
	}
	remedy := "to move those without local data, add or uncordon a suitable node"
	if !slices.ContainsFunc(node.Staying, func(s cluster.Stay) bool { return s.Cause != cluster.CauseEngine && s.Cause != cluster.CauseDisk }) {
		remedy = "the evacuation continues when the node works again"
	} else if !slices.ContainsFunc(node.Staying, func(s cluster.Stay) bool { return s.Cause != cluster.CauseGrant }) {
		remedy = "otherwise they are down while the node is"
	} else if node.WithData {
		remedy = "repeat the command to retry at once"
	} else if slices.ContainsFunc(node.Staying, func(s cluster.Stay) bool { return s.Cause == cluster.CauseLocalVolume }) {
		remedy = "`ciao evacuate --with-data` also moves volumes; " + remedy
	}
	return fmt.Errorf("node %s: %w: %s; %s", node.Hostname, cluster.ErrConflict, strings.Join(named, "; "), remedy)
}

// Emptying says what the evacuation of a node waits for.
func Emptying(node api.Node) string {
	left := node.Remaining
	switch {
	case len(left.Moving) > 0 && left.Total > 0:
		return fmt.Sprintf("moving %s: %d%% of %s; %d left on %s",
			strings.Join(left.Moving, ", "), min(100, 100*left.Done/left.Total), Size(left.Total), left.Items, node.Hostname)
	case len(left.Moving) > 0:
		return fmt.Sprintf("moving %s; %d left on %s", strings.Join(left.Moving, ", "), left.Items, node.Hostname)
	case left.Waiting != "":
		return fmt.Sprintf("%d left on %s; waiting for %s", left.Items, node.Hostname, left.Waiting)
	case left.Items > 0:
		return fmt.Sprintf("waiting for the next move; %d left on %s", left.Items, node.Hostname)
	case node.Instances == 1:
		return "waiting for 1 instance to leave " + node.Hostname
	}
	return fmt.Sprintf("waiting for %d instances to leave %s", node.Instances, node.Hostname)
}
