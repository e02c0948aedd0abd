package state

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// Sources are named after their project, and hold its files encrypted.
var Sources = own(Noun[cluster.Source]{
	Table:   "sources",
	Word:    "source",
	Meta:    func(s cluster.Source) Meta { return Meta{ID: s.ID, Tenant: s.Tenant, Name: s.Name} },
	Bound:   Bound{Rows: 1000, Bytes: 16 << 20},
	Cascade: DeleteWithTenant,
})

// EarlierSources are the deployed versions that later ones have replaced. They are no noun, because
// no request is refused for them: package secret bounds them by deleting the oldest. BySource
// takes the id of a source, and yields its oldest version first.
var EarlierSources = table("earlier-sources", EarlierSourceKey,
	store.Index[cluster.Source]{Name: ByTenant, Keys: func(s cluster.Source) []string { return []string{s.Tenant} }, Weigh: weighSource},
	store.Index[cluster.Source]{Name: BySource, Keys: func(s cluster.Source) []string { return []string{s.ID} }, Weigh: weighSource})

// EarlierSourceKey returns the key of a version in EarlierSources.
func EarlierSourceKey(s cluster.Source) string { return fmt.Sprintf("%s.%020d", s.ID, s.Version) }

func weighSource(_ cluster.Source, stored int64) store.Tally {
	return store.Tally{Rows: 1, Bytes: stored}
}

// DeleteEarlierSources deletes some of the versions that have a value in an index.
func DeleteEarlierSources(tx store.Tx, index, value string, most int) (deleted int, err error) {
	for s := range EarlierSources.By(tx, index, value) {
		if err := EarlierSources.Delete(tx, EarlierSourceKey(s)); err != nil {
			return deleted, err
		}
		if deleted++; deleted == most {
			break
		}
	}
	return deleted, nil
}
