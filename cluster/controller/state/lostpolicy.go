package state

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// keepWaiting is the migration for stores in which any volume made on_lost default to wait. It
// stores wait where the default has changed, because a user's explicit wait was not always stored.
func keepWaiting(_ context.Context, stored *store.RawTables) error {
	table := Services.Name()
	for key, text := range stored.All(table) {
		var s cluster.Service
		if err := json.Unmarshal(text, &s); err != nil {
			return fmt.Errorf("service %s: %w", key, err)
		}
		if s.Spec.OnLost != "" || len(s.Current.Spec.Volumes) == 0 || s.Lost() == cluster.WaitForLost {
			continue
		}
		s.Spec.OnLost = cluster.WaitForLost
		text, err := json.Marshal(s)
		if err != nil {
			return err
		}
		stored.Put(table, key, text)
	}
	return nil
}
