package cli

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// tryWaysOut sends to port $0 of the host through the proxy, by TCP and by DNS. It fails if one
// of them gets an answer.
const tryWaysOut = `ip route replace default via 10.0.2.2
for host in 10.0.2.2 127.0.0.1 localhost '[::ffff:127.0.0.1]' other.corp.test; do
	for tunnel in --proxytunnel --no-proxytunnel; do curl -fsS $tunnel --noproxy '' "http://$host:$0" && exit 1; done
done
for host in 10.0.2.2 10.0.2.100 '[fec0::2]'; do curl -fsS -m 5 --noproxy '*' "http://$host:$0" && exit 1; done
for server in 10.0.2.2/$0 10.0.2.100/$0; do
	printf '\0\1\1\0\0\1\0\0\0\0\0\0\4test\0\0\1\0\1' > /dev/udp/$server
done`

// TestDevelopmentVMSandbox confines a guest whose host is itself behind a proxy.
func TestDevelopmentVMSandbox(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, corp := build(t), newCompany(t)
	p.home = filepath.Join(p.home, "it's, odd") // QEMU parses the path
	t.Cleanup(func() { p.call("", "delete", "--all") })
	corp.open.Store(true)
	p.env = corp.environment()

	var contacts atomic.Int32
	other := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	other.Config.ConnState = func(net.Conn, http.ConnState) { contacts.Add(1) }
	other.Start()
	t.Cleanup(other.Close)
	_, port, _ := net.SplitHostPort(other.Listener.Addr().String())
	nameServer, err := net.ListenPacket("udp", other.Listener.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { nameServer.Close() })
	go func() { nameServer.ReadFrom(nil); contacts.Add(1) }()

	file, address := filepath.Join(p.dir, "box.yaml"), netip.MustParseAddr("127.211.31.1")
	setUp := "version: 1\ninherits: debian-12\nper_instance: [{run: 'echo ${{.HTTPProxy}} > /etc/proxy'}]\n---\n" +
		companyGuest + "runcmd:\n- ${{download . \"http://packages.corp.test/word\" \"/word\"}}\n"
	require.NoError(t, os.WriteFile(file, []byte(setUp), 0o644))
	create := []string{"create", file, "--egress", "packages.corp.test," + corp.intranet, "--hostip", address.String(), "--port", "5300:5301/udp"}
	p.must(create...)
	p.must("delete")
	if p.must(create...); !strings.Contains(p.said, "wake") || strings.Contains(p.said, "cannot start") {
		t.Error("the second sandbox did not resume the RAM snapshot")
	}
	listed := []string{"run", "--", "sudo", "curl", "-fsS", "--connect-to", "::" + corp.intranet, "https://example.com/word"}
	if out := p.must("run", "--", "cat", "/usr/share/corp/word", "/word") + p.must(listed...); out != "installed\nfetchedfetched" {
		t.Errorf("from the listed servers: %q", out)
	}
	p.must("run", "--", "sudo", "sh", "-c", "! grep -rlF -e p%40ss -e me:p@ /etc /var/lib/cloud /var/lib/ccloudvm")
	p.must("run", "--", "sudo", "bash", "-c", tryWaysOut, port)
	if log := p.must("logs", "--egress"); !strings.Contains(log, "other.corp.test:"+port+" is not on") {
		t.Errorf("the log: %q", log)
	}
	p.serve("0.0.0.0", 5301)
	p.answers("udp", address, 5300)
	if contacts.Load() > 0 {
		t.Error("the guest reached a server that is not listed")
	}

	added := []string{"run", "--", "curl", "-fsS", "http://10.0.2.2:" + port}
	p.must("edit", "--egress", "localhost:"+port)
	p.must(added...)
	if code, _ := p.call("", listed...); code == 0 || !strings.Contains(p.said, "is not on the egress allow-list") {
		t.Errorf("a request to a removed entry ended with %d", code)
	}
	if code, _ := p.call("", "edit", "--egress", "any"); code != exitState {
		t.Errorf("turning the list off in a running VM ended with %d", code)
	}

	require.NoError(t, syscall.Kill(p.pid("box", "supervisor.lock"), syscall.SIGKILL))
	if _, out := p.call(". /etc/environment; curl -fsS -m 5 -x $http_proxy "+added[4]+"; echo status=$?", "console"); !strings.Contains(out, "status=") || strings.Contains(out, "status=0") {
		t.Errorf("a request without the supervisor: %s", out)
	}
	p.must(added...) // replaces the supervisor
	p.must("suspend")
	p.must("resume")
	p.must(added...)
}
