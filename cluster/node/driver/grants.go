package driver

import (
	"context"

	"github.com/ciaocloud/ciao/cluster"
)

// Grant is a directory or device of the node that an instance's tenant may use.
type Grant struct {
	Name       string               `json:"name"`
	Resource   cluster.HostResource `json:"resource"`
	MountPoint string               `json:"mount_point,omitempty"` // see cluster.GrantNode
	MountRoot  string               `json:"mount_root,omitempty"`
}

// GrantChecker is a driver whose instances can use grants. While a granted resource is missing, its
// Create and Start return errors with cluster.CauseGrant.
type GrantChecker interface {
	// CheckGrant describes a resource, or tells the operator why it cannot be granted. A directory
	// must not overlap the reserved paths, nor the driver's own.
	CheckGrant(ctx context.Context, resource cluster.HostResource, reserved ...string) (cluster.GrantNode, error)
}
