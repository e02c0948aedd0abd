package cli

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/agent/agenttest"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/require"
)

// A vendorsUser has made-up keys, and runs ccloudvm in a network namespace. That has only the
// mirror, and a proxy that mocks the vendors' APIs.
type vendorsUser struct {
	*developer
	mock    *agenttest.Server
	offline atomic.Bool // until it is set, the proxy also reaches Debian and npm
}

func newVendorsUser(t testing.TB) *vendorsUser {
	require.Command(t, "socat", "unshare", "nsenter", "ip")
	u := &vendorsUser{developer: newAgentUser(t)}
	// An image cannot be built in the namespace, which has only one user.
	u.must("agent", "shell", "--image", "build", "--name", "first", "--", "true")
	u.must("delete", "first")

	scratch := t.TempDir()
	registries := &egress.Proxy{
		Lookup: net.DefaultResolver.LookupNetIP, Log: &egress.Log{Path: scratch + "/log"},
		Upstream: func(*url.URL) (*url.URL, error) { return nil, nil },
		List: func() (ccloudvm.Egress, <-chan struct{}) {
			if u.offline.Load() {
				return ccloudvm.Egress{ccloudvm.EgressNone}, nil
			}
			return ccloudvm.Egress{"@debian", "registry.npmjs.org"}, nil
		},
	}
	var err error
	u.mock, err = agenttest.NewServer("sk-"+rand.Text(), registries)
	require.NoError(t, err)
	t.Cleanup(u.mock.Close)
	u.trustPEM(u.mock.CA)
	for _, name := range []string{"ANTHROPIC_API_KEY", "OPENAI_API_KEY", "GEMINI_API_KEY"} {
		u.env = append(u.env, name+"="+u.mock.Key)
	}
	for _, name := range []string{"http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"} {
		u.env = append(u.env, name+"="+u.mock.ProxyURL)
	}
	for _, name := range []string{"CLAUDE_CODE_OAUTH_TOKEN", "CODEX_API_KEY", "ANTHROPIC_BASE_URL", "OPENAI_BASE_URL", "GOOGLE_GEMINI_BASE_URL"} {
		u.env = append(u.env, name+"=")
	}
	u.isolate(u.mock.ProxyURL, u.mirrorURL)
	return u
}

// isolate moves the program to a new network namespace, whose loopback has only some servers of the
// host's.
func (p *binary) isolate(urls ...string) {
	dir := p.t.TempDir()
	background := func(argv ...string) int {
		cmd := exec.Command(argv[0], argv[1:]...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Setpgid: true}
		require.NoError(p.t, cmd.Start())
		p.t.Cleanup(func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); cmd.Wait() })
		return cmd.Process.Pid
	}
	inside := "ip link set lo up\n"
	for _, text := range urls {
		port := text[strings.LastIndex(text, ":")+1:]
		background("socat", "-t30", "UNIX-LISTEN:"+port+",fork", "TCP:127.0.0.1:"+port)
		inside += fmt.Sprintf("socat -t30 TCP-LISTEN:%s,bind=127.0.0.1,backlog=128,fork UNIX:%[1]s &\n", port)
	}
	holder := background("unshare", "--net", "--map-current-user", "--keep-caps", "sh", "-ec", inside+"touch ready; wait")
	require.Eventually(p.t, "the namespace is ready", func() bool { _, err := os.Stat(dir + "/ready"); return err == nil })
	script := fmt.Sprintf("#!/bin/sh\nexec nsenter --target %d --user --net --preserve-credentials %s \"$@\"\n", holder, guest.Quote(p.path))
	outside := p.path
	p.t.Cleanup(func() { p.path = outside })
	p.path = filepath.Join(dir, "ccloudvm")
	require.NoError(p.t, os.WriteFile(p.path, []byte(script), 0o755))
}

// TestDevelopmentVMRealAgents runs the vendors' programs from npm, with a prompt and in a terminal.
func TestDevelopmentVMRealAgents(t *testing.T) {
	require.Release(t)
	u := newVendorsUser(t)
	for _, a := range []struct{ name, ready, quit string }{
		{"codex", "YOLO mode", "/quit"},
		{"claude", "bypass permissions on", "/exit"},
		{"gemini", "Type your message", "/quit"},
		{"opencode", "Ask anything", "/exit"},
	} {
		u.offline.Store(false)
		t.Log(u.must("agent", a.name, "--", "--version")) // the set-up installs the first, and the VM's next start each other
		u.offline.Store(true)

		if out := u.must("agent", a.name, "--", "run: echo prompt >"+a.name); !strings.Contains(out, "mock-done") || strings.Contains(u.said, "--allow") {
			t.Errorf("%s has answered %q, or was refused a host", a.name, out)
		}
		u.merge(u.said)
		u.onHost(`grep -x prompt "$0"`, a.name)

		w := u.inWindow("agent", a.name)
		w.await(a.ready)
		w.enter("run: echo typed >>" + a.name)
		w.await("mock-done")
		w.enter(a.quit)
		u.merge(w.await("exit code 0"))
		u.onHost(`grep -x typed "$0"`, a.name)
	}
	if slices.ContainsFunc(u.mock.Requests(), func(r agenttest.Request) bool { return r.Key != "" && r.Key != u.mock.Key }) {
		t.Error("a placeholder has reached the API")
	}
}
