package guest_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/require"
)

func access(t *testing.T, address string) guest.Access {
	t.Helper()
	user, err := guest.GenerateKey("user")
	require.NoError(t, err)
	host, err := guest.GenerateKey("host")
	require.NoError(t, err)
	return guest.Access{Name: "dev", Address: netip.MustParseAddrPort(address), User: "me", Key: user.Signer, HostKey: host.Signer.PublicKey()}
}

func TestSilentServerHasALimit(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := guest.Dial(ctx, access(t, l.Addr().String())); !errors.Is(err, guest.ErrUnreachable) {
		t.Errorf("Dial = %v, want ErrUnreachable", err)
	}
	if _, err := guest.Wait(ctx, access(t, l.Addr().String())); !errors.Is(err, guest.ErrUnreachable) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Wait = %v, want both what happened last and the end of the context", err)
	}
}

func TestRefusalHasALimit(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	a := access(t, l.Addr().String())
	a.HostKey, a.RefusalLimit = a.Key.PublicKey(), time.Millisecond
	config := &ssh.ServerConfig{PublicKeyCallback: func(ssh.ConnMetadata, ssh.PublicKey) (*ssh.Permissions, error) { return nil, errors.New("no") }}
	config.AddHostKey(a.Key)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			ssh.NewServerConn(conn, config) // it closes the connection
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := guest.Wait(ctx, a); !errors.Is(err, guest.ErrRefused) || ctx.Err() != nil {
		t.Errorf("Wait = %v, want the refusal before the context ends", err)
	}
}

func TestGuestHangsUpBeforeTheCommand(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	a := access(t, l.Addr().String())
	a.HostKey = a.Key.PublicKey()
	config := &ssh.ServerConfig{NoClientAuth: true}
	config.AddHostKey(a.Key)
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			if _, channels, _, err := ssh.NewServerConn(conn, config); err == nil {
				<-channels
			}
		}
	}()
	client, err := guest.Dial(t.Context(), a)
	require.NoError(t, err)
	defer client.Close()
	if err := client.Run(t.Context(), guest.Command{Argv: []string{"true"}}); !errors.Is(err, guest.ErrLost) || !strings.HasSuffix(err.Error(), "lost before the command started") {
		t.Errorf("Run = %v", err)
	}
}

func TestWaitGivesUpWithTheCause(t *testing.T) {
	broken := errors.New("the guest broke down")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(broken)
	if _, err := guest.Wait(ctx, access(t, "127.0.0.1:1")); !errors.Is(err, broken) {
		t.Errorf("Wait = %v, want %v", err, broken)
	}
}

func TestEnsureKeyKeepsTheFirst(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys", "id")
	a, err := guest.EnsureKey(path, "me")
	require.NoError(t, err)
	b, err := guest.EnsureKey(path, "me")
	if err != nil || a.PublicLine != b.PublicLine {
		t.Errorf("second EnsureKey = %q, %v; want %q", b.PublicLine, err, a.PublicLine)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v; want 0600", info.Mode(), err)
	}
}

func TestWriteFilesAreReadByOpenSSH(t *testing.T) {
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip("ssh is not installed")
	}
	f, err := access(t, "127.3.232.1:10022").WriteFiles(t.TempDir(), "/home/a b/id")
	require.NoError(t, err)
	out, err := exec.Command("ssh", "-F", f.Config, "-G", "dev").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{"hostname 127.3.232.1", "port 10022", "user me", "identityfile /home/a b/id", "stricthostkeychecking true"} {
		if !strings.Contains(string(out), want+"\n") {
			t.Errorf("ssh -G lacks %q", want)
		}
	}
	known, err := os.ReadFile(f.KnownHosts)
	if err != nil || !strings.HasPrefix(string(known), "[127.3.232.1]:10022 ssh-ed25519 ") {
		t.Errorf("known_hosts = %q, %v", known, err)
	}
}
