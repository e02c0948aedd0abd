package etcdembed

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/dustin/go-humanize"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdstore"
)

// Backend is a store's access to the server.
type Backend struct {
	*etcdstore.Backend
	server *Server
}

var _ store.Backend = (*Backend)(nil)

// Commit implements store.Backend. It refuses to use the disk's last space, because etcd cannot
// continue after a failed write.
func (b *Backend) Commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	if err := b.server.room.check(store.MakesRoom(ctx)); err != nil {
		return 0, err
	}
	if err := b.server.tight(); err != nil {
		b.server.maintainNow()
		if !store.MakesRoom(ctx) {
			return 0, err
		}
	}
	if store.MakesRoom(ctx) {
		b.server.awaitDefragmentation(ctx)
	}
	if err := b.server.allocate(); err != nil {
		return 0, err
	}
	revision, err := b.commit(ctx, c)
	if errors.Is(err, rpctypes.ErrNoSpace) {
		b.server.maintainNow()
		err = fmt.Errorf("the store has reached its quota of %s; delete what is not needed: %w: %w",
			humanize.IBytes(uint64(b.server.config.QuotaBytes)), rpctypes.ErrNoSpace, store.ErrUnavailable)
	}
	return revision, err
}

func (b *Backend) commit(ctx context.Context, c store.RawTx) (store.Revision, error) {
	if m := b.server.member; m != nil {
		return m.commit(ctx, b.Backend, c)
	}
	b.server.count(c)
	ctx, cancel := b.server.bound(ctx)
	defer cancel()
	revision, err := b.Backend.Commit(ctx, c)
	return revision, b.server.explain(err)
}

// Full implements store.Housed.
func (b *Backend) Full() error {
	err := cmp.Or(b.server.room.full(), b.server.tight())
	if m := b.server.member; m != nil && err == nil {
		return m.othersRefuse(false)
	}
	return err
}

// Replicated implements store.Replicated.
func (b *Backend) Replicated() bool { return b.server.member != nil }

// Size implements store.Sized.
func (b *Backend) Size() (used, quota int64) { return b.server.size() }

// Current implements store.Backend.
func (b *Backend) Current(ctx context.Context) (store.Revision, error) {
	ctx, cancel := b.server.bound(ctx)
	defer cancel()
	revision, err := b.Backend.Current(ctx)
	return revision, b.server.explain(err)
}

// Snapshot implements store.Backend.
func (b *Backend) Snapshot(ctx context.Context) (store.Snapshot, error) {
	s, err := b.Backend.Snapshot(ctx)
	return s, b.server.explain(err)
}

// Follow implements store.Backend. It ends with the server.
func (b *Backend) Follow(ctx context.Context, after store.Revision, deliver func(store.RawCommit) error) error {
	ctx, cancel := b.server.bound(ctx)
	defer cancel()
	err := b.Backend.Follow(ctx, after, deliver)
	if failed := b.server.Err(); failed != nil {
		return failed // not of class ErrUnavailable, because the store cannot continue either
	}
	return err
}

// Close implements store.Backend. The client belongs to the server.
func (b *Backend) Close() error { return nil }

// bound returns a context that is also canceled when the server stops.
func (s *Server) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	unhook := context.AfterFunc(s.ctx, cancel)
	return ctx, func() { unhook(); cancel() }
}

// explain prefers the reason why the server ended to the error that followed from it.
func (s *Server) explain(err error) error {
	if failed := s.Err(); err != nil && failed != nil {
		return fmt.Errorf("%w: %w", failed, store.ErrUnavailable)
	}
	return err
}
