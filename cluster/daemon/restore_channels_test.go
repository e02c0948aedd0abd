package daemon

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/backupfile"
	"github.com/ciaocloud/ciao/internal/require"
)

// The leader announces the end of each entry that a channel was told of, and that the status lacks.
func TestRestoreKeepsWhatChannelsWereTold(t *testing.T) {
	e := Environment{Log: io.Discard, Config: config.Cluster{Name: "lab", TimeScale: 10}}
	e.Config.Controller.Directory = t.TempDir()
	update := func(change func(store.Tx) error) {
		t.Helper()
		db, err := e.openStore(t.Context(), e.logger())
		require.NoError(t, err)
		defer db.Close()
		_, err = db.Update(t.Context(), change)
		require.NoError(t, err)
	}
	channel, file := cluster.Channel{ID: uuid.NewString(), Name: "pager"}, filepath.Join(t.TempDir(), "backup")
	put := func(tx store.Tx) error { return state.Channels.Put(tx, channel) }
	update(put)
	_, err := e.BackupStore(t.Context(), file, nil)
	require.NoError(t, err)
	channel.ErrorsOnly, channel.Told = true, []cluster.ToldEntry{{Kind: "service", ID: uuid.NewString(), Name: "newer", Level: 2}}
	update(put)

	_, _, err = e.RestoreStore(t.Context(), file, backupfile.Restoring{Replace: true})
	require.NoError(t, err)
	update(func(tx store.Tx) (err error) {
		channel, err = state.Channels.Get(tx, channel.ID)
		return err
	})
	if len(channel.Told) != 1 || channel.ErrorsOnly {
		t.Errorf("want the settings of the backup, and the entry that was announced since: %+v", channel)
	}
}
