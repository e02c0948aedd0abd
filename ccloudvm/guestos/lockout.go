package guestos

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// FirstRefusal is the [guest.Access.RefusalLimit] that does not repeat a refused login. Since
// version 9.8, OpenSSH blocks an address for a while after a few of them.
const FirstRefusal = time.Nanosecond

// RestoreKey lets the user's key log in again, through a root shell on the console.
func RestoreKey(ctx context.Context, shell net.Conn, access guest.Access) error {
	restore, err := Script("key.sh", access.User, authorizedKey(access), "reload")
	if err != nil {
		return err
	}
	var said guest.Tail
	if err := guest.RunShell(ctx, shell, guest.Command{Script: guest.Quote(restore.Argv...), Stdout: &said}); err != nil {
		return fmt.Errorf("%w: %s", err, &said)
	}
	return nil
}

// ProtectKey does the same in advance, for a guest that boots without a console.
func ProtectKey(ctx context.Context, r Runner, access guest.Access) error {
	_, err := AsRoot(ctx, r, "key.sh", nil, access.User, authorizedKey(access))
	return err
}

func authorizedKey(access guest.Access) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(access.Key.PublicKey())))
}
