package cli

import (
	"crypto/ed25519"
	"net"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh/agent"

	"github.com/ciaocloud/ciao/internal/require"
)

// loginEnvironment checks what run and connect give a command. dir is mounted in the guest.
func (p *binary) loginEnvironment(dir string) {
	t := p.t
	t.Helper()
	work, env := p.dir, p.env
	defer func() { p.dir, p.env = work, env }()
	p.dir = dir
	const script = `echo 'echo noise; export FROM=profile' >> ~/.profile; echo 10.9.9.9 mine | sudo tee -a /etc/hosts > /dev/null; pwd`
	if _, out := p.call(script+"\n", "connect"); out != dir+"\n" {
		t.Errorf("a piped script starts in %q, want %s", out, dir)
	}

	keyring, socket := agent.NewKeyring(), filepath.Join(t.TempDir(), "agent")
	_, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	require.NoError(t, keyring.Add(agent.AddedKey{PrivateKey: key, Comment: "on-the-host"}))
	listener, err := net.Listen("unix", socket)
	require.NoError(t, err)
	defer listener.Close()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() { agent.ServeAgent(keyring, conn); conn.Close() }()
		}
	}()
	p.env = []string{"SSH_AUTH_SOCK=" + socket}
	if out := p.must("run", "--", "sh", "-c", `echo "$FROM$SSH_AUTH_SOCK"`); out != "profile\n" {
		t.Errorf("the profile's variable, and no agent: %q", out)
	}
	if out := p.must("run", "--forward-agent", "--", "ssh-add", "-l"); !strings.Contains(out, "on-the-host") {
		t.Errorf("the forwarded agent has %q", out)
	}
	p.env = []string{"SSH_AUTH_SOCK="}
	if code, _ := p.call("", "run", "-A", "--", "true"); code != exitHost {
		t.Errorf("forwarding without an agent: exit code %d, want %d", code, exitHost)
	}
}

// followedTheHost checks a guest that was created behind a proxy and started without one.
func (p *binary) followedTheHost() {
	p.t.Helper()
	const script = `env | grep -i _proxy; apt-config dump | grep ::Proxy; grep -e mine -e 127.0.1.1 /etc/hosts`
	if out := p.must("run", "--", "sh", "-c", script); out != "127.0.1.1 debian-12\n10.9.9.9 mine\n" {
		p.t.Errorf("its proxy settings and /etc/hosts: %q", out)
	}
}
