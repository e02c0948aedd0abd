package state

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// KeepsOwnData reports whether deleting an instance keeps its root disk or VOLUME data.
func KeepsOwnData(i cluster.Instance, keep time.Duration) bool {
	return keep > 0 && !i.Purge && i.Job == "" && (i.Kind == cluster.KindVM || i.Kind == cluster.KindContainer)
}

// KeepsVolume reports whether deleting a volume keeps its data, if it has any.
func KeepsVolume(v cluster.Volume, keep time.Duration) bool {
	return keep > 0 && !v.Purge && !v.Ephemeral
}

// Purged returns a deletion whose data is to be erased. Its row is hidden, and has no tenant.
func Purged(d cluster.Deletion) cluster.Deletion {
	d.Purging, d.Awaited = true, false
	if d.Subject.Instance != nil {
		d.Subject = cluster.Subject{}
	}
	return d
}

func deletionMeta(d cluster.Deletion) Meta {
	if d.Purging {
		return Meta{ID: d.ID, Hidden: true}
	}
	return Meta{ID: d.ID, Tenant: d.Tenant}
}

// ByAwaited indexes the deletions that wait for an instance of a service, by TENANT/NAME.
const ByAwaited = "awaited"

func awaitedName(d cluster.Deletion) string {
	if !d.Awaited || d.Subject.Instance == nil || d.Subject.Instance.Service == "" {
		return ""
	}
	return d.Tenant + "/" + d.Subject.Instance.Name
}
