package bat

import (
	"context"
	"crypto/ed25519"
	"net"
	"strconv"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/cluster/api"
)

// loginTime bounds one login to an emulated VM.
const loginTime = 30 * time.Second

// Key logs a user in to VMs by SSH.
type Key struct {
	User   string
	signer ssh.Signer
}

// Key generates a key.
func (t *T) Key(user string) Key {
	key, err := NewKey(user)
	t.Need(err, "generate a key")
	return key
}

// NewKey generates a key outside a test.
func NewKey(user string) (Key, error) {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return Key{}, err
	}
	signer, err := ssh.NewSignerFromKey(private)
	return Key{user, signer}, err
}

// Public is the key's line for authorized_keys.
func (k Key) Public() string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(k.signer.PublicKey())))
}

// Run logs in at HOST:PORT from this machine, runs a command, and returns its trimmed output.
func (k Key) Run(ctx context.Context, place, command string) (string, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", place)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	connection, channels, requests, err := ssh.NewClientConn(conn, place, &ssh.ClientConfig{
		User:            k.User,
		Auth:            []ssh.AuthMethod{ssh.PublicKeys(k.signer)},
		HostKeyCallback: ssh.InsecureIgnoreHostKey(), // the VM has just generated its key
	})
	if err != nil {
		return "", err
	}
	session, err := ssh.NewClient(connection, channels, requests).NewSession()
	if err != nil {
		return "", err
	}
	said, err := session.Output(command)
	return strings.TrimSpace(string(said)), err
}

// Login waits until the key is accepted at HOST:PORT, and ends the test unless the VM answers
// there.
func (t *T) Login(ctx context.Context, key Key, place string, vm api.Instance) {
	var hostname string
	t.Poll(ctx, LaunchTime, vm.Name+" accepts the key at "+place, func(ctx context.Context) (bool, string) {
		ctx, cancel := context.WithTimeout(ctx, t.Cluster.Scale(loginTime))
		defer cancel()
		var err error
		if hostname, err = key.Run(ctx, place, "hostname"); err != nil {
			return false, err.Error()
		}
		return true, ""
	})
	if hostname != vm.Name {
		t.Fatalf("%q answers at %s, expected %s", hostname, place, vm.Name)
	}
}

// SSH returns the HOST:PORT that the API gives for logins to a VM.
func (n *Tenant) SSH(ctx context.Context, vm api.Instance) string {
	shown := n.Get(ctx, vm.ID).SSH
	if shown == nil {
		n.t.Fatalf("the API shows no SSH endpoint of %s", vm.Name)
	}
	return net.JoinHostPort(shown.Host, strconv.Itoa(shown.Port))
}
