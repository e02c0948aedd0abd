package container

import (
	"github.com/docker/docker/api/types/filters"

	"github.com/ciaocloud/ciao/cluster"
)

// Labels of every container; networks have the first two. With the options of its endpoint they are
// all that the driver needs to adopt a container.
const (
	LabelCluster  = "ciao" // name of the cluster
	LabelNode     = "ciao.node"
	LabelInstance = "ciao.instance"
	// of the first Create; the endpoint's options have later ones
	LabelGeneration = "ciao.generation"
	LabelTenant     = "ciao.tenant"
	LabelSubnet     = "ciao.subnet"
)

// Names for log collectors and other readers of the engine's metadata. They are set even if empty,
// because a container would otherwise inherit them from its image. The driver never reads them, so
// a container that lacks them is not replaced.
const (
	labelTenantName   = "ciao.tenant-name"
	labelProjectName  = "ciao.project-name"
	labelServiceName  = "ciao.service-name"
	labelJobName      = "ciao.job-name"
	labelInstanceName = "ciao.instance-name"
)

// labelReserved has the driver.MemoryReservation that a container was created with. Containers of
// releases before 0.3 lack it.
const labelReserved = "ciao.reserved"

// labelRoot holds the driver.Instance.Root of a container, and of its kept image.
const labelRoot = "ciao.root"

// LabelUploaded marks an image that was imported from an uploaded archive, and its containers. Its
// value is the reference under which the image was imported.
const LabelUploaded = "ciao.uploaded"

// Name is the name of an instance's container. It has the id of the node, because several nodes may
// share an engine, and because a lost node may still have the container when the instance runs
// elsewhere. The engine's names are unique, so an instance never has two containers on a node.
func Name(node, instance string) string { return "ciao-" + instance + "-" + node[:min(8, len(node))] }

func (c *connection) name(instance string) string { return Name(c.config.Node, instance) }

// mine selects what belongs to this node.
func (c *connection) mine() filters.Args {
	return filters.NewArgs(
		filters.Arg("label", LabelCluster+"="+c.config.Cluster),
		filters.Arg("label", LabelNode+"="+c.config.Node))
}

func (c *connection) owns(labels map[string]string) bool {
	return labels[LabelCluster] == c.config.Cluster && labels[LabelNode] == c.config.Node
}

// Kind is cluster.KindContainer.
func (d *Driver) Kind() cluster.Kind { return cluster.KindContainer }
