package state

import (
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state/quota"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Instances are created by Admit. A CNCI has a tenant too, but belongs to the cluster.
var Instances = own(Noun[cluster.Instance]{
	Table: "instances",
	Word:  "instance",
	Meta: func(i cluster.Instance) Meta {
		return Meta{ID: i.ID, Tenant: i.Tenant, Name: i.Name, Hidden: i.IsCNCI()}
	},
	Bound:   instanceBound,
	Cascade: BlockTenant,
	Indexes: []store.Index[cluster.Instance]{
		index(ByNode, func(i cluster.Instance) string { return i.Node }),
		index(bySubnet, func(i cluster.Instance) string { return i.Subnet }),
		index(ByWorkload, func(i cluster.Instance) string { return i.Tenant + "/" + i.Workload }),
		byState,
		index(ByService, func(i cluster.Instance) string { return i.Service }),
		index(ByJob, func(i cluster.Instance) string { return i.Job }),
		{Name: ByGroup, Keys: groupsOf},
		byTenantState,
		inReplacement,
		leavingByPeers,
		unreleased,
		cncisBySubnet,
		agentLost,
		stranded,
		dueResizes,
		portHolders,
		highInstancePorts,
		bySecurityGroup,
	},
	Usage:    InstanceUsage,
	Reserved: func(r store.Reader, tenant string) store.Tally { return Batches.Tally(r, ByTenant, tenant) },
})

// InstanceUsage returns what an instance takes of its tenant's quota.
func InstanceUsage(i cluster.Instance) cluster.Usage {
	if i.Member.HandedOver { // its service holds it
		return cluster.Usage{}
	}
	if i.Released {
		return cluster.Usage{DiskMiB: i.Resources().DiskMiB}
	}
	return quota.Of(i.Resources(), 1)
}

// Volumes hold users' data, so they are never deleted with their tenant.
var Volumes = own(Noun[cluster.Volume]{
	Table:   "volumes",
	Word:    "volume",
	Meta:    func(v cluster.Volume) Meta { return Meta{ID: v.ID, Tenant: v.Tenant, Name: v.Name} },
	Bound:   volumeBound,
	Cascade: BlockTenant,
	Indexes: []store.Index[cluster.Volume]{
		index(ByNode, func(v cluster.Volume) string { return v.Node }),
		{Name: ByInstance, Keys: cluster.Volume.Users},
		{Name: byLastMount, Keys: lastMountKeys},
		growing,
		index(ByState, func(v cluster.Volume) string { return string(v.State) }),
	},
	Usage:    func(v cluster.Volume) cluster.Usage { return VolumesUsage([]cluster.Volume{v}, 1) },
	Reserved: foldedVolumes,
})

// ExternalIPs have their address as both id and name.
var ExternalIPs = own(Noun[cluster.ExternalIP]{
	Table: "external-ips",
	Word:  "external IP",
	Meta: func(e cluster.ExternalIP) Meta {
		address := e.Address.String()
		return Meta{ID: address, Tenant: e.Tenant, Name: address}
	},
	Bound:   externalIPBound,
	Cascade: BlockTenant,
	Indexes: []store.Index[cluster.ExternalIP]{
		index(ByPool, func(e cluster.ExternalIP) string { return e.Pool }),
		index(bySubnet, func(e cluster.ExternalIP) string { return e.Subnet }),
		index(ByInstance, func(e cluster.ExternalIP) string { return e.Instance }),
		index(ByService, func(e cluster.ExternalIP) string { return e.Service }),
	},
	Usage: func(cluster.ExternalIP) cluster.Usage { return cluster.Usage{ExternalIPs: 1} },
})

// Workloads of the operator are public.
var Workloads = own(Noun[cluster.Workload]{
	Table: "workloads",
	Word:  "workload",
	Meta: func(w cluster.Workload) Meta {
		return Meta{ID: w.ID, Tenant: w.Tenant, Name: w.Name, Public: w.Tenant == Operator}
	},
	Bound:   workloadBound,
	Cascade: DeleteWithTenant,
	Shared:  true,
})

// Images of the operator are public or internal. Their contents are kept outside the store.
var Images = own(Noun[cluster.Image]{
	Table: "images",
	Word:  "image",
	Meta: func(i cluster.Image) Meta {
		return Meta{ID: i.ID, Tenant: i.Tenant, Name: i.Name, Public: i.Visibility == cluster.Public}
	},
	Bound:   imageBound,
	Cascade: DeleteWithTenant,
	Shared:  true,
	Usage:   func(cluster.Image) cluster.Usage { return cluster.Usage{Images: 1} },
	Size:    cluster.Image.Footprint,
})

// SSHKeys are copied into the instances that are created with them.
var SSHKeys = own(Noun[cluster.SSHKey]{
	Table:   "ssh-keys",
	Word:    "SSH key",
	Meta:    func(k cluster.SSHKey) Meta { return Meta{ID: k.ID, Tenant: k.Tenant, Name: k.Name} },
	Bound:   sshKeyBound,
	Cascade: DeleteWithTenant,
})
