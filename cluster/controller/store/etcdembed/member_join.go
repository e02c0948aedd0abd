package etcdembed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/datadir"

	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
)

// join starts a member that has no log yet. It tries until ctx ends, because the others may be
// restarting, and because etcd gives up if their list of members changes meanwhile.
func (m *member) join(ctx context.Context) error {
	for {
		err := m.tryJoin(ctx)
		if err == nil || errors.Is(err, store.ErrConflict) || m.Err() != nil || hasLog(m.config.files()) {
			return err
		}
		if wait.Sleep(ctx, m.election/4) != nil {
			return fmt.Errorf("cannot join the store at %s; check that this machine reaches that port: %w: %w",
				strings.Join(m.record.Members, ", "), err, store.ErrUnavailable)
		}
	}
}

func (m *member) tryJoin(ctx context.Context) error {
	members, err := m.discover(ctx)
	if err != nil {
		return err
	}
	c := m.memberConfig()
	for _, other := range members {
		switch {
		case other.Address != m.peers.Address:
			c.InitialCluster += fmt.Sprintf(",%x=https://%s", other.ID, other.Address)
		case other.Started || !other.Learner:
			// Raft relies on a member to keep what it has acknowledged.
			return fmt.Errorf("the member at %s has lost its files; demote this controller and promote it again: %w", m.peers.Address, store.ErrConflict)
		}
	}
	if err := os.RemoveAll(datadir.ToMemberDir(m.config.files())); err != nil {
		return fmt.Errorf("remove what an interrupted join left: %w", err)
	}
	starting.Lock()
	defer starting.Unlock()
	return m.launch(ctx, c)
}

// discover returns the store's members, from the first member that knows this one.
func (m *member) discover(ctx context.Context) (_ []Member, err error) {
	err = errors.New("no other member is known")
	for _, address := range m.record.Members {
		if address == m.peers.Address {
			continue
		}
		var answer []*membership.Member
		if err = m.ask(ctx, address, membersPath, &answer); err != nil {
			continue
		}
		members := convert(answer)
		if slices.ContainsFunc(members, func(other Member) bool { return other.Address == m.peers.Address }) {
			return members, nil
		}
		err = fmt.Errorf("it has no member at %s", m.peers.Address)
	}
	return nil, err
}
