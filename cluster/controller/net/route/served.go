package route

import (
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Served returns the ACME certificate that a route is served with, and false if there is none. It
// prefers that of [Resolved.Issued]. If that is missing or expired, it falls back to another valid
// certificate of the tenant for the host, as after the domain has switched to or from a wildcard.
func (r Resolved) Served(view store.Reader, now time.Time) (cluster.HostCertificate, bool) {
	issued, _ := r.Issued(view)
	if r.CertificateName() == "" || issued.Chain != "" && now.Before(issued.NotAfter) {
		return issued, issued.Chain != ""
	}
	_, parent, _ := strings.Cut(r.Host, ".")
	for _, name := range []string{r.Host, "*." + r.Host, "*." + parent} {
		if c, _ := state.HostCertificates.Get(view, name); c.Tenant == r.Service.Tenant && c.Chain != "" && now.Before(c.NotAfter) {
			return c, true
		}
	}
	return issued, issued.Chain != ""
}
