package guestos

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/templates"
)

// An Identity is what distinguishes a guest from the others of a RAM snapshot.
type Identity struct {
	Name, MachineID, Instance string
	HostKey                   guest.Key
	User, UserKey             string // the login and its line of authorized_keys
	RenewLease                bool   // the options of its DHCP lease have changed
}

// Wake gives a guest that has resumed from another's RAM snapshot its own identity, the time, and
// new random numbers.
func (g *Guest) Wake(ctx context.Context, id Identity) error {
	if _, err := g.Guestd(ctx); err != nil {
		return err
	}
	return g.call(ctx, "wake", object{
		"name": id.Name, "machine_id": id.MachineID, "instance": id.Instance, "renew": id.RenewLease,
		"public_key": id.HostKey.PublicLine, "private_key": id.HostKey.PrivatePEM,
		"user": id.User, "user_key": id.UserKey, "entropy": entropy(), "now": now(),
	}, nil)
}

// IdentityScript returns the shell script that does the same in a copy of a disk that boots. Its
// arguments are the machine-id, the user and the user's key.
func IdentityScript() (string, error) {
	text, err := templates.Read("ccloudvm/identity.py")
	return findPython + `exec "$python" -IS -c ` + guest.Quote(text) + ` "$@"`, err
}

// Settle writes the guest's page cache to its disk, and waits up to limit for the guest to be idle.
func (g *Guest) Settle(ctx context.Context, limit time.Duration) error {
	return g.call(ctx, "settle", object{"seconds": limit.Seconds()}, nil)
}

// Sync writes the guest's page cache to its disk. It opens no connection.
func (g *Guest) Sync(ctx context.Context) error {
	if _, connected := g.Connected(); connected {
		return g.call(ctx, "sync", nil, nil)
	}
	if client, open := g.ssh.current(); open {
		return client.Run(ctx, guest.Command{Argv: []string{"sync"}})
	}
	return errClosed
}
