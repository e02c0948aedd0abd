package firewall

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Follow reports when Apply has something to check, because the machine's addresses, routes or
// nftables rules have changed. Several changes may be reported as one. It ends with ctx.
func (g *Gateway) Follow(ctx context.Context) (changed <-chan struct{}, err error) {
	return follow(ctx, g.config.Namespace)
}

// Changes is [Gateway.Follow] for the process's own namespace. It reports at a bounded rate.
func Changes(ctx context.Context) (<-chan struct{}, error) {
	changed, err := follow(ctx, "")
	if err != nil {
		return nil, err
	}
	paced := make(chan struct{})
	go func() {
		for wait.Sleep(ctx, time.Second) == nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			select {
			case paced <- struct{}{}:
			case <-ctx.Done():
			}
		}
	}()
	return paced, nil
}

const (
	keepPause = 250 * time.Millisecond // so that a repair does not react to its own changes at once
	keepEvery = 30 * time.Second
)

// Keep calls apply until ctx ends: at once, whenever addresses, routes or rules of a namespace
// change, and at least every 30 s.
func Keep(ctx context.Context, namespace string, log *slog.Logger, apply func(context.Context) error) {
	changed, err := follow(ctx, namespace)
	if err != nil {
		log.Error("changes of the machine's network are noticed late", "err", err)
	}
	for {
		if err := apply(ctx); err != nil && ctx.Err() == nil {
			log.Error("cannot repair the machine's firewall; retrying", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(keepPause):
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(keepEvery):
		}
	}
}

func follow(ctx context.Context, namespace string) (<-chan struct{}, error) {
	bit := func(group int) uint32 { return 1 << (group - 1) }
	signal := make(chan struct{}, 1)
	for family, groups := range map[int]uint32{
		unix.NETLINK_ROUTE: bit(unix.RTNLGRP_IPV4_IFADDR) | bit(unix.RTNLGRP_IPV6_IFADDR) |
			bit(unix.RTNLGRP_IPV4_ROUTE) | bit(unix.RTNLGRP_IPV6_ROUTE),
		unix.NETLINK_NETFILTER: bit(unix.NFNLGRP_NFTABLES),
	} {
		var conn *netlink.Conn
		err := netns.InsidePath(namespace, func() (err error) {
			conn, err = netlink.Dial(family, &netlink.Config{Groups: groups})
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("follow the machine's network: %w: %w", cluster.ErrUnavailable, err)
		}
		// nothing was written, so the error does not matter
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		go listen(conn, signal)
	}
	return signal, nil
}

// listen ends when the connection is closed.
func listen(conn *netlink.Conn, signal chan<- struct{}) {
	for {
		// with ENOBUFS some changes were lost, which does not matter
		if _, err := conn.Receive(); err != nil && !errors.Is(err, unix.ENOBUFS) {
			return
		}
		select {
		case signal <- struct{}{}:
		default:
		}
	}
}
