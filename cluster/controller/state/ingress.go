package state

import (
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// IngressKey is the key of the only row of Ingress.
const IngressKey = "ingress"

// Ingress has no row until an operator configures the ingress.
var Ingress = table("ingress", func(cluster.Ingress) string { return IngressKey })

// IngressNodes are written only by the leader.
var IngressNodes = table("ingress-nodes", func(n cluster.IngressNode) string { return n.Node })

// ByDomain indexes active domains by their name, and host certificates by their domain's id.
const ByDomain = "domain"

// Domains of different tenants can have one name only while they are pending.
var Domains = own(Noun[cluster.Domain]{
	Table:   "domains",
	Word:    "domain",
	Meta:    func(d cluster.Domain) Meta { return Meta{ID: d.ID, Tenant: d.Tenant, Name: d.Name} },
	Bound:   Bound{Rows: 200, Bytes: 1 << 20},
	Cascade: DeleteWithTenant,
	Indexes: []store.Index[cluster.Domain]{index(ByDomain, func(d cluster.Domain) string {
		if d.Pending {
			return ""
		}
		return d.Name
	})},
})

// HostCertificates belong to the cluster. The loop acme removes those whose domain is gone.
var HostCertificates = table("host-certificates", func(c cluster.HostCertificate) string { return c.Name },
	index(ByDomain, func(c cluster.HostCertificate) string { return c.Domain }))

// ACMEAccount is the cluster's account with one CA.
type ACMEAccount struct {
	ID        string `json:"id"` // a digest of Directory
	Directory string `json:"directory"`
	Location  string `json:"location,omitempty"` // empty until the CA knows the key
	Email     string `json:"email,omitempty"`
	SealedKey []byte `json:"sealed_key"`
	// Backoff pauses all orders, because the CA is unreachable or refuses the account.
	Backoff ACMEBackoff `json:"backoff,omitzero"`
}

// Binding is the name under which its key is encrypted.
func (a ACMEAccount) Binding() string { return "account/" + a.ID }

// ACMEBackoff is the result of consecutive failures.
type ACMEBackoff struct {
	Failures int           `json:"failures,omitempty"`
	Cause    cluster.Cause `json:"cause,omitempty"`
	Reason   string        `json:"reason,omitempty"` // for tenants
	RetryAt  time.Time     `json:"retry_at,omitzero"`
	// Settings is a digest of the ingress's settings at the last failure. A change ends the wait,
	// unless the CA has Demanded it with Retry-After.
	Settings string `json:"settings,omitempty"`
	Demanded bool   `json:"demanded,omitempty"`
}

// ACMEAccounts are written only by the leader.
var ACMEAccounts = table("acme-accounts", func(a ACMEAccount) string { return a.ID })

// ACMEOrder is an order that counts against the budgets. It outlives its tenant and its domain.
type ACMEOrder struct {
	ID        string      `json:"id"`
	Name      string      `json:"name"`            // of the certificate
	Payer     string      `json:"payer,omitempty"` // id of the tenant
	Directory string      `json:"directory"`
	Elsewhere bool        `json:"elsewhere,omitempty"` // its name did not point to the ingress
	Switched  bool        `json:"switched,omitempty"`  // it follows a change of DNS, which has its own budget
	Renewal   bool        `json:"renewal,omitempty"`
	Time      time.Time   `json:"time"`
	Outcome   ACMEOutcome `json:"outcome,omitempty"` // empty while it runs
	// Backoff is kept here, so that a tenant cannot reset it by removing a route.
	Backoff ACMEBackoff `json:"backoff,omitzero"`
	Record  ACMERecord  `json:"record,omitzero"` // the one that the DNS hook has yet to remove
}

// ACMEOutcome is how an order has ended.
type ACMEOutcome string

// Outcomes of an order.
const (
	ACMEIssued      ACMEOutcome = "issued"
	ACMEFailed      ACMEOutcome = "failed"
	ACMEInterrupted ACMEOutcome = "interrupted"
)

// ACMERecord is the TXT record of a DNS-01 challenge.
type ACMERecord struct {
	Name  string `json:"name"` // with the final dot
	Value string `json:"value"`
}

// ACMEOrders are written only by the leader, which removes them when no budget counts them.
var ACMEOrders = table("acme-orders", func(o ACMEOrder) string { return o.ID })

// ByHost indexes services by the hosts of their routes, and by AnyHost if they have any.
const (
	ByHost  = "host"
	AnyHost = "*"
)

var servicesByHost = store.Index[cluster.Service]{Name: ByHost, Keys: func(s cluster.Service) (hosts []string) {
	for _, r := range s.Spec.Routes {
		hosts = append(hosts, AnyHost, r.Host)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}}
