package usecase

import (
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Schema 12 has added the certificates of the ingress.
func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		const host, directory = "shop.example.org", "https://ca.example.org/directory"
		now := time.Now().UTC()
		backoff := state.ACMEBackoff{Failures: 1, Cause: cluster.CauseCA, Reason: "refused", RetryAt: now, Settings: "00", Demanded: true}
		return errors.Join(
			state.HostCertificates.Put(tx, cluster.HostCertificate{
				Name:      host,
				Tenant:    tenant,
				Domain:    "bbbbbbbb-0000-4000-8000-00000000ac3d",
				Chain:     "chain",
				SealedKey: []byte{1},
				Directory: directory,
				NotBefore: now,
				NotAfter:  now,
				RenewAt:   now,
				AskAt:     now,
				Cause:     backoff.Cause,
				Reason:    backoff.Reason,
				Since:     now,
				Failures:  1,
				RetryAt:   now,
				Challenge: cluster.HTTPChallenge{Token: "token", Authorization: "token.key"},
				Created:   now,
			}),
			state.ACMEAccounts.Put(tx, state.ACMEAccount{
				ID:        "00",
				Directory: directory,
				Location:  "https://ca.example.org/account/1",
				Email:     "ops@example.org",
				SealedKey: []byte{1},
				Backoff:   backoff,
			}),
			state.ACMEOrders.Put(tx, state.ACMEOrder{
				ID:        "bbbbbbbb-0000-4000-8000-00000000ac3e",
				Name:      host,
				Payer:     tenant,
				Directory: directory,
				Renewal:   true,
				Time:      now,
				Outcome:   state.ACMEFailed,
				Backoff:   backoff,
				Record:    state.ACMERecord{Name: "_acme-challenge." + host + ".", Value: "value"},
			}))
	})
}
