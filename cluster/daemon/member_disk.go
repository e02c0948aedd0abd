package daemon

import (
	"context"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster/edge/disk"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// guardedContainers returns an edge member's container driver, which limits the disk use of guests,
// and a part that runs both the driver's guard and the network plugin.
func (n node) guardedContainers(settings container.Config, plugin part) (driver.Driver, part, error) {
	guard, err := disk.New(disk.Config{
		Driver:          settings,
		Limits:          disk.Limits{TotalMiB: n.Config.Edge.DiskMiB, ContainerMiB: n.Config.Edge.ContainerDiskMiB},
		Tenant:          n.guestTenant,
		StateFile:       filepath.Join(n.Config.Edge.Directory, "disk.json"),
		MemberDirectory: n.Config.Edge.StateDirectory(),
	})
	return guard, func(ctx context.Context) error { return together(ctx, plugin, guard.Run) }, err
}

// guestTenant returns the id of the tenant "edge". The id is not cached: the launcher starts before
// the tenant exists, and a repair may replace the tenant.
func (n node) guestTenant() string {
	c, err := certs.LoadCertificate(n.Config.PKI.EdgeTenantFile())
	if err != nil {
		return ""
	}
	if tenants := certs.Inspect(c).Tenants; len(tenants) > 0 {
		return tenants[0]
	}
	return ""
}
