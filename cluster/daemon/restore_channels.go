package daemon

import (
	"context"
	"encoding/json"
	"iter"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
)

// A restore does not take back the messages that channels have received since the backup. The
// restored store must know of them, or it would never announce the end of those entries.

// storedChannels returns the channels in the store that is about to be replaced, by the paths of
// their rows. It returns those that it can read, and changes no file of a damaged store.
func (e Environment) storedChannels(ctx context.Context) map[string]cluster.Channel {
	open := e.existing
	if !e.external() {
		open = func(context.Context) (store.Backend, error) { return etcdembed.ReadStopped(e.etcdServer(e.logger())) }
	}
	b, err := open(ctx)
	if err != nil {
		return nil
	}
	defer b.Close()
	snapshot, err := b.Snapshot(ctx)
	if err != nil {
		return nil
	}
	channels := map[string]cluster.Channel{}
	for row, err := range snapshot.Rows {
		if err != nil {
			break
		}
		var c cluster.Channel
		if strings.HasPrefix(row.Path, state.Channels.Name()+"/") && json.Unmarshal(row.Value, &c) == nil {
			channels[row.Path] = c
		}
	}
	return channels
}

// withMessagesOf gives the channels among rows the record of messages that newer ones have.
func withMessagesOf(newer map[string]cluster.Channel, rows iter.Seq2[store.RawRow, error]) iter.Seq2[store.RawRow, error] {
	return func(yield func(store.RawRow, error) bool) {
		for row, err := range rows {
			var c cluster.Channel
			if now, found := newer[row.Path]; found && err == nil && json.Unmarshal(row.Value, &c) == nil {
				c.Told, c.Outbox, c.Debt, c.Delivered = now.Told, now.Outbox, now.Debt, now.Delivered
				row.Value, err = json.Marshal(c)
			}
			if !yield(row, err) {
				return
			}
		}
	}
}
