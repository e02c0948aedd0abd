package etcdstore

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Follow implements store.Backend. The client resumes a watch after a lost connection. If etcd ends
// a watch for another reason, such as the loss of its leader, Follow starts a new one after a
// moment.
func (b *Backend) Follow(ctx context.Context, after store.Revision, deliver func(store.RawCommit) error) error {
	for retries := 0; ; retries++ {
		reached, err := b.watch(ctx, after, deliver)
		if err != nil {
			return err
		}
		if reached > after {
			after, retries = reached, 0
		}
		select {
		case <-time.After(wait.Backoff(10*time.Millisecond, 3*time.Second, retries)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// onStream selects a gRPC stream, which the client does by the metadata. Each watch needs its own:
// a progress notification goes to all watches of a stream, even to one that was created after it
// was sent, which would then skip the transactions that it has yet to receive.
func onStream(ctx context.Context, name string) context.Context {
	return metadata.AppendToOutgoingContext(clientv3.WithRequireLeader(ctx), "ciao-watch", name)
}

// watch delivers until the watch ends, and returns the last revision. Its error is final.
func (b *Backend) watch(ctx context.Context, after store.Revision, deliver func(store.RawCommit) error) (store.Revision, error) {
	stream := rand.Text()
	ctx, cancel := context.WithCancel(onStream(ctx, stream))
	defer cancel()
	b.stream.Store(&stream)
	defer b.stream.CompareAndSwap(&stream, nil)
	answers := b.client.Watch(ctx, b.prefix, clientv3.WithPrefix(), clientv3.WithRev(int64(after)+1),
		clientv3.WithProgressNotify(), clientv3.WithCreatedNotify())
	for answer := range answers {
		switch {
		case answer.CompactRevision != 0:
			return after, store.ErrCompacted
		case answer.Err() != nil:
			return after, nil
		case answer.Created:
			// This answers a caller of Current who asked before the watch existed.
			if err := b.client.RequestProgress(ctx); err != nil {
				return after, nil
			}
			continue
		}
		for batch := range b.batches(answer) {
			if err := deliver(batch); err != nil {
				return after, fmt.Errorf("row from etcd at revision %d: %w", batch.Revision, err)
			}
			after = max(after, batch.Revision)
		}
	}
	return after, ctx.Err()
}

// batches splits an answer, which has whole transactions, into these.
func (b *Backend) batches(answer clientv3.WatchResponse) func(func(store.RawCommit) bool) {
	return func(yield func(store.RawCommit) bool) {
		if answer.IsProgressNotify() {
			yield(store.RawCommit{Revision: store.Revision(answer.Header.Revision)})
			return
		}
		var batch store.RawCommit
		for _, event := range answer.Events {
			row := b.row(event.Kv, event.Type == clientv3.EventTypeDelete)
			if row.Revision != batch.Revision && batch.Rows != nil {
				if !yield(batch) {
					return
				}
				batch = store.RawCommit{}
			}
			batch.Revision = row.Revision
			batch.Rows = append(batch.Rows, row)
		}
		if batch.Rows != nil {
			yield(batch)
		}
	}
}
