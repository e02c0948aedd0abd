package guestos

import (
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// FirstRefusal is the [guest.Access.RefusalLimit] that does not repeat a refused login. Since
// version 9.8, OpenSSH blocks an address for a while after a few of them.
const FirstRefusal = time.Nanosecond

func AuthorizedKey(access guest.Access) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(access.Key.PublicKey())))
}
