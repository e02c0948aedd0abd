package install

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// checkOffer refuses an offer that the machine cannot keep.
func (s EdgeSettings) checkOffer() error {
	var system syscall.Sysinfo_t
	if err := syscall.Sysinfo(&system); err != nil {
		return fmt.Errorf("read the size of this machine's memory: %w", err)
	}
	memoryMiB := uint64(system.Totalram) * uint64(system.Unit) >> 20
	cpus := int(cluster.DefaultOvercommit().CPU) * runtime.NumCPU()
	switch {
	case s.MemoryMiB != nil && *s.MemoryMiB > cluster.Limit(memoryMiB):
		return fmt.Errorf("%w: --memory is %d MiB, but this machine has %d MiB; offer less, or all", cluster.ErrInvalid, *s.MemoryMiB, memoryMiB)
	case s.CPUs != nil && *s.CPUs > cluster.Limit(cpus):
		return fmt.Errorf("%w: --cpus is %d, but this machine's %d CPUs can be overcommitted to at most %d; offer fewer, or all", cluster.ErrInvalid, *s.CPUs, runtime.NumCPU(), cpus)
	}
	return nil
}

// applyOffer creates the tenant that holds hosted containers, and sets its quota to the offer. It
// returns the tenant's id.
func (m Machine) applyOffer(ctx context.Context, wanted EdgeSettings, node api.Node) (string, error) {
	how, _ := m.Operator() // client.New reports what is missing
	operator, err := client.New(how)
	if err != nil {
		return "", err
	}
	defer operator.Close()
	tenant, err := operator.Tenant(ctx, edgeapi.Tenant)
	if errors.Is(err, cluster.ErrNotFound) {
		tenant, err = operator.CreateTenant(ctx, api.CreateTenant{Name: edgeapi.Tenant})
	}
	if err != nil {
		return "", err
	}
	quota, err := operator.Quota(ctx, tenant.ID)
	if err != nil {
		return "", err
	}
	if limits := wanted.limits(quota, node); len(limits) > 0 {
		_, err = operator.UpdateQuota(ctx, tenant.ID, api.UpdateQuota{Limits: limits})
	}
	return tenant.ID, err
}

// limits returns the quotas that must change. An offer is never unlimited, nor more than the node
// can allocate.
func (s EdgeSettings) limits(present api.Quota, node api.Node) map[string]string {
	limits := map[string]string{}
	set := func(name string, wanted *cluster.Limit, whole, most int64) {
		limited := slices.ContainsFunc(present.Items, func(item api.QuotaItem) bool {
			return item.Name == name && item.Limit != cluster.Unlimited.String()
		})
		switch {
		case wanted != nil && *wanted != cluster.Unlimited:
			limits[name] = strconv.FormatInt(min(int64(*wanted), most), 10)
		case wanted != nil || !limited:
			limits[name] = strconv.FormatInt(min(whole, most), 10)
		}
	}
	set(api.QuotaVCPUs, s.CPUs, int64(node.VCPUs), int64(node.VCPUsLimit))
	set(api.QuotaMemoryMiB, s.MemoryMiB, node.MemoryMiB, node.MemoryMiBLimit)
	return limits
}

// namesTenant reports whether a user's certificate is for a tenant. It is not after the operator
// has deleted the tenant, and a repair has created another.
func namesTenant(c *x509.Certificate, id string) bool {
	return slices.Contains(certs.Inspect(c).Tenants, id)
}
