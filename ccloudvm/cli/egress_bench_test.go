package cli

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// site is a server on the host's loopback that closes each connection after one request.
type site struct {
	url   string // for guests
	entry string // that allows it
}

// newSite serves /small, and /large with that many MiB.
func newSite(t testing.TB, mib int) site {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		if r.URL.Path != "/large" {
			fmt.Fprint(w, "ok")
			return
		}
		w.Header().Set("Content-Length", strconv.Itoa(mib<<20))
		block := make([]byte, 1<<20)
		for range mib {
			w.Write(block)
		}
	}))
	t.Cleanup(server.Close)
	port := server.Listener.Addr().(*net.TCPAddr).Port
	return site{fmt.Sprint("http://10.0.2.2:", port), fmt.Sprint("localhost:", port)}
}

// BenchmarkSandboxNetwork times a download of 256 MiB, and 200 connections in a row, in a sandbox:
// directly, through its proxy, and through the proxy of lastRelease. The sides take turns. Proxies
// get CONNECT, as they do for HTTPS.
func BenchmarkSandboxNetwork(b *testing.B) {
	p := build(b)
	b.Cleanup(func() { p.call("", "delete", "--all") })
	old, site := p.released(), newSite(b, 256)
	for i, program := range []*binary{p, old} {
		program.env = []string{"HTTP_PROXY="}
		program.must("create", "debian-12", "--cpus", "1", "--egress", site.entry, "--hostip", fmt.Sprint("127.211.33.", i+1))
	}
	took := map[string][]float64{}
	measure := func(unit string, program *binary, flag, path string) float64 {
		out := program.must("run", "--", "bash", "-ec", `TIMEFORMAT=%R; { time curl -fsS -m 600 $0 "$1" > /dev/null; } 2>&1`, flag, site.url+path)
		var seconds float64
		_, err := fmt.Sscan(out, &seconds)
		require.NoError(b, err)
		took[unit] = append(took[unit], seconds)
		return seconds
	}
	for b.Loop() {
		for name, path := range map[string]string{"download": "/large", "connections": "/small?[1-200]"} {
			before := measure(name+"-release-s", old, "--proxytunnel", path)
			for way, flag := range map[string]string{"-direct": "--noproxy 10.0.2.2", "-proxy": "--proxytunnel"} {
				ratio := measure(name+way+"-s", p, flag, path) / before
				took[name+way+"/release"] = append(took[name+way+"/release"], ratio)
			}
		}
	}
	report(b, took)
}
