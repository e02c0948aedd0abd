package ingress

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/internal/child"
	"github.com/ciaocloud/ciao/internal/require"
)

// program finds a server on the PATH, or where internal/tree/unpack-package puts it.
func program(t testing.TB, name, directory string) string {
	for _, candidate := range []string{name, filepath.Join("../../bin", name, directory, name)} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	require.Lack(t, name, name+" is not installed (with apt, `internal/tree/unpack-package "+name+"` unpacks it)")
	return ""
}

func freeAddress(t testing.TB) string {
	l := listen(t)
	defer l.Close()
	return l.Addr().String()
}

func writeFile(t testing.TB, directory, name, text string) string {
	path := filepath.Join(directory, name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// startServer runs a command until the test ends, and waits until it listens.
func startServer(t testing.TB, command *exec.Cmd, address string) (pid int) {
	command.Stderr = t.Output()
	started, ended := make(chan error), make(chan struct{})
	go func() {
		defer close(ended)
		defer child.Tie(command)()
		started <- command.Start()
		command.Wait()
	}()
	require.NoError(t, <-started)
	t.Cleanup(func() {
		command.Process.Kill()
		<-ended
	})
	require.Eventually(t, command.Path+" listens", func() bool {
		select {
		case <-ended:
			t.Fatalf("%s has ended", command.Path)
		default:
		}
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return command.Process.Pid
}

// startNginx runs one process with the given content of its http block.
func startNginx(t testing.TB, address, http string) (pid int) {
	nginx, directory := program(t, "nginx", "usr/sbin"), t.TempDir()
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		http += fmt.Sprintf("\n%s_temp_path %s;", module, directory)
	}
	config := writeFile(t, directory, "nginx.conf", "daemon off; master_process off; pid nginx.pid; events {}\nhttp { access_log off; "+http+" }")
	return startServer(t, exec.Command(nginx, "-p", directory, "-e", "stderr", "-c", config), address)
}

func TestNginxAsInstance(t *testing.T) {
	t.Parallel()
	address := freeAddress(t)
	startNginx(t, address, `keepalive_requests 2; server { listen `+address+`;
		location / { return 200 public; }
		location = /admin { return 200 secret; }
		location /admin/ { return 200 secret; }
	}`)
	r := newRig(t)
	r.site("blue", cluster.Unlimited, map[string][]routing.Backend{"blue": {r.attach("blue", r.absent("nginx"), address)}},
		routing.Route{}, routing.Route{Path: "/admin", Allow: prefixes("127.0.0.2/32")})

	// nginx ends each connection at its second request.
	client := r.client(2)
	for range 10 {
		(<-post(client, blueURL, strings.NewReader("body"))).expect(t, 200, "public")
	}
	for _, uri := range []string{"/admin", "//admin", "/%61dmin/", "/x/%2e%2e/admin", "/x%2f..%2fadmin", "/x//../admin", "/admin/x/.."} {
		ask(r.connect("127.0.0.2", "blue.example.org"), "GET "+uri, "blue.example.org").expect(t, 200, "secret")
		ask(r.connect("127.0.0.3", "blue.example.org"), "GET "+uri, "blue.example.org").expect(t, 403, "")
	}
}
