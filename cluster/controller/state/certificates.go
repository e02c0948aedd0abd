package state

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// OperatorOrganization is what an operator's certificate has instead of tenants.
const OperatorOrganization = "admin"

// Certificates are the records of users' certificates. They belong to the cluster and outlive their
// tenants, as the certificates do.
var Certificates = table("certificates", func(c cluster.UserCertificate) string { return c.Serial },
	index(ByName, func(c cluster.UserCertificate) string { return c.Name }))

// issuedEvent matches the event that was the only record of a certificate up to schema 2.
var issuedEvent = lazyregexp.New(`^A certificate for (?:an operator|tenant ([^"]+)) was issued to (".*"); its serial number is ([0-9a-f]+)\.$`)

// recoverCertificates is the migration that makes records from those events. An event lacks the
// expiry and may name a tenant that was renamed since, so the certificate's next use corrects its
// record.
func recoverCertificates(_ context.Context, stored *store.RawTables) error {
	ids := map[string]string{}
	for id, text := range stored.All(Tenants.Name()) {
		var tenant cluster.Tenant
		if json.Unmarshal(text, &tenant) == nil { // opening the store reports unreadable rows
			ids[tenant.Name] = id
		}
	}
	for _, text := range stored.All(Events.Name()) {
		var event cluster.Event
		if json.Unmarshal(text, &event) != nil || event.Reason != "CertificateIssued" {
			continue
		}
		record, ok := certificateIn(event.Message, ids)
		if !ok {
			continue
		}
		text, err := json.Marshal(record)
		if err != nil {
			return err
		}
		stored.Put(Certificates.Name(), record.Serial, text)
	}
	return nil
}

func certificateIn(message string, tenantIDs map[string]string) (record cluster.UserCertificate, ok bool) {
	parts := issuedEvent.FindStringSubmatch(message)
	if parts == nil {
		return record, false
	}
	name, err := strconv.Unquote(parts[2])
	record = cluster.UserCertificate{Serial: parts[3], Name: name}
	if parts[1] == "" {
		record.Tenants = []string{OperatorOrganization}
	}
	for tenant := range strings.SplitSeq(parts[1], " and ") {
		if id := tenantIDs[tenant]; id != "" {
			record.Tenants = append(record.Tenants, id)
		}
	}
	return record, err == nil
}
