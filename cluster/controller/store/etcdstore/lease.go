package etcdstore

import (
	"context"
	"math"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/ciaocloud/ciao/cluster/controller/store"
)

var _ store.Leases = (*Backend)(nil)

// Grant implements store.Leases.
func (b *Backend) Grant(ctx context.Context, ttl time.Duration) (store.Lease, error) {
	answer, err := b.client.Grant(ctx, int64(math.Ceil(ttl.Seconds())))
	if err != nil {
		return 0, classify(err)
	}
	return store.Lease(answer.ID), nil
}

// Renew implements store.Leases.
func (b *Backend) Renew(ctx context.Context, lease store.Lease) error {
	_, err := b.client.KeepAliveOnce(ctx, clientv3.LeaseID(lease))
	return classify(err)
}

// Age implements store.Leases.
func (b *Backend) Age(ctx context.Context, lease store.Lease) (time.Duration, error) {
	answer, err := b.client.TimeToLive(ctx, clientv3.LeaseID(lease))
	if err == nil && answer.TTL < 0 {
		err = rpctypes.ErrLeaseNotFound
	}
	if err != nil {
		return 0, classify(err)
	}
	// etcd rounds the remaining time down.
	return time.Duration(max(answer.GrantedTTL-answer.TTL-1, 0)) * time.Second, nil
}
