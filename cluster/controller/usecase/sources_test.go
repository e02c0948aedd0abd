package usecase

import (
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func init() {
	sampleRows = append(sampleRows, func(tx store.Tx, tenant string) error {
		now := time.Now().UTC()
		s := cluster.Source{
			ID:       "bbbbbbbb-0000-4000-8000-000000000460",
			Name:     "shop",
			Tenant:   tenant,
			Version:  2,
			Format:   cluster.SourceCompose,
			Uploaded: true,
			Sealed:   []byte{1},
			Author:   "ann",
			Changed:  now,
			State:    cluster.SourceFailed,
			Reason:   "web has exited",
			Expires:  now,
			Services: map[string]string{"shop-web": "0123456789abcdef"},
			Images:   map[string]string{"shop-web": "bbbbbbbb-0000-4000-8000-000000000461"},
		}
		earlier := s
		earlier.Version, earlier.State, earlier.Reason, earlier.Expires, earlier.Services = 1, cluster.SourceDeployed, "", time.Time{}, nil
		return errors.Join(state.Sources.Add(tx, s), state.EarlierSources.Put(tx, earlier))
	})
}
