package daemon

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/edge"
	"github.com/ciaocloud/ciao/internal/wait"
)

// addressCheck is how often a member checks its address.
const addressCheck = 2 * time.Second

// memberAddress returns the address at which other members reach this one. Like the node's address,
// it follows the underlay link unless network.address is set.
func memberAddress(settings config.Network, previous netip.Addr) netip.Addr {
	if settings.Address != "" {
		return previous
	}
	return edge.FollowAddress(settings.Underlay, previous)
}

// restartToMove returns a part that stops the daemon when its address changes. The supervisor
// restarts the daemon, which then announces the new address as it does after a reboot.
func restartToMove(logger *slog.Logger, settings config.Network, address netip.Addr) part {
	return func(ctx context.Context) error {
		for wait.Sleep(ctx, addressCheck) == nil {
			if next := memberAddress(settings, address); next != address {
				logger.Info("restarting at the machine's new address", "old", address, "new", next)
				break
			}
		}
		return nil
	}
}
