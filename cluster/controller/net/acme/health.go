package acme

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Health sums up the ordered certificates that routes or the web UI use.
type Health struct {
	Certificates int
	Failing      int       // those whose renewal is due, and has failed or cannot start
	FirstExpiry  time.Time // zero without certificates
}

// HealthOf reads the health of the certificates, for metrics.
func HealthOf(r store.Reader) (h Health) {
	settings := route.Settings(r)
	if !settings.Enabled() {
		return h
	}
	for name, w := range wanted(r) {
		c := state.HostCertificates.Peek(r, name)
		if c == nil || c.Chain == "" || c.Tenant != w.tenant {
			continue
		}
		h.Certificates++
		waits := c.Cause == "" || c.Cause == cluster.CauseBudget || c.Cause == cluster.CauseOrdering
		if !waits || !settings.AcceptedTerms && time.Now().After(c.RenewAt) {
			h.Failing++
		}
		if h.FirstExpiry.IsZero() || c.NotAfter.Before(h.FirstExpiry) {
			h.FirstExpiry = c.NotAfter
		}
	}
	return h
}
