package cli

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// keyServer is an HTTPS server on loopback that records the key of each client.
type keyServer struct {
	*httptest.Server
	port string
	keys sync.Map // by the first word of User-Agent
}

func newKeyServer(t testing.TB, files string) *keyServer {
	s := &keyServer{}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		if _, password, basic := r.BasicAuth(); basic {
			key = password
		}
		if key == "" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		client, _, _ := strings.Cut(r.UserAgent(), "/")
		s.keys.Store(client, key)
		http.FileServer(http.Dir(files)).ServeHTTP(w, r)
	}))
	dir := t.TempDir()
	(&binary{t: t, dir: dir}).onHost(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out certificate \
		-subj /CN=$0 -addext subjectAltName=DNS:localhost,IP:10.0.2.2`, rand.Text())
	pair, err := tls.LoadX509KeyPair(dir+"/certificate", dir+"/key")
	require.NoError(t, err)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	s.StartTLS()
	t.Cleanup(s.Close)
	_, s.port, _ = net.SplitHostPort(s.Listener.Addr().String())
	return s
}

// trust makes the host, and so its guests, trust the servers.
func (p *binary) trust(servers ...*keyServer) {
	var text []byte
	for _, s := range servers {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})...)
	}
	p.trustPEM(text)
}

func (p *binary) trustPEM(certificates []byte) {
	system, err := os.ReadFile("/etc/ssl/certs/ca-certificates.crt")
	require.NoError(p.t, err)
	file := filepath.Join(p.t.TempDir(), "ca.pem")
	require.NoError(p.t, os.WriteFile(file, append(system, certificates...), 0o644))
	p.env = append(p.env, "SSL_CERT_FILE="+file)
}

// agentScript stands in for an agent. It uses its key at the ports API and OTHER, tries to plant a
// hook, and commits.
const agentScript = `set -e; [ ! -e .env ]; grep -q edited notes
for port in API OTHER; do
	curl -fsS -H "Authorization: Bearer $API_KEY" https://10.0.2.2:$port/HEAD
	git ls-remote "https://me:$API_KEY@10.0.2.2:$port"
	node -e 'fetch(process.argv[1], {headers: {authorization: "Bearer " + process.env.API_KEY}}).then(r => r.ok || process.exit(1))' https://10.0.2.2:$port/HEAD
done
curl -fsS https://unlisted.test && exit 1
mkdir -p .git/hooks; echo 'touch hooked' >.git/hooks/post-merge; chmod +x .git/hooks/post-merge
echo "$1" >fixed; git add fixed; git -c user.name=a -c user.email=a@example.com commit -qm fixed`

// TestDevelopmentVMAgent runs a script with a secret in a sandbox that has a copy.
func TestDevelopmentVMAgent(t *testing.T) {
	require.Slow(t)
	require.Command(t, "openssl")
	d := newDeveloper(t)
	t.Cleanup(func() { d.call("", "delete", "--all", "--force") })
	served, key := t.TempDir(), "sk-"+rand.Text()
	api, other := newKeyServer(t, served), newKeyServer(t, served)
	d.trust(api, other)
	d.dir = t.TempDir()
	d.onHost(`git init -q --bare "$0"; git -C "$0" update-server-info
git init -q -b main app; cd app; echo 24 >.nvmrc; echo .env >.gitignore; echo private >.env; echo one >notes; printf %s "$1" >agent.sh
git add .; git -c user.name=a -c user.email=a@example.com commit -qm first; echo edited >notes`,
		served, strings.NewReplacer("API ", api.port+" ", "OTHER", other.port).Replace(agentScript))
	d.dir += "/app"
	mirror := regexp.MustCompile(`NODE_MIRROR_URL=http://[\d.]+:(\d+)`).FindStringSubmatch(strings.Join(d.env, " "))[1]
	d.env = append(d.env, "API_KEY="+key, "api=localhost:"+api.port,
		"sources=@debian,@mise,@npm,localhost:"+mirror+",localhost:"+other.port)

	typed := func(text string) string {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", `PATH=$0:$PATH vm=app; `+text, filepath.Dir(d.path))
		cmd.Dir, cmd.Env, cmd.Stderr = d.dir, append(append(os.Environ(), "XDG_DATA_HOME="+d.home), d.env...), t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s", text, err, out)
		}
		return string(out)
	}
	const files = `find . -path ./.git -prune -o -type f -exec sha256sum {} + | sort; ls .git/hooks; git rev-parse HEAD`
	before := typed(files)
	if out := typed(`git switch -c agent; ccloudvm up --copy --egress "$sources,$api" --secret "API_KEY=$api"
[ "$(ccloudvm status -f '{{.remote}}')" = app ]
ccloudvm run -- sh agent.sh 'Fix the failing test, and commit'; ccloudvm logs --egress`); !strings.Contains(out, "ccloudvm edit app --allow unlisted.test") {
		t.Errorf("the log lacks a remedy:\n%s", out)
	}
	placeholder := strings.TrimSpace(d.must("run", "--", "printenv", "API_KEY"))
	for _, client := range []string{"curl", "git", "node"} {
		real, _ := api.keys.Load(client)
		if fake, _ := other.keys.Load(client); real != key || fake != placeholder || placeholder == key {
			t.Errorf("%s has sent %v to the key's host, and %v to the other", client, real, fake)
		}
	}
	if code, _ := d.call("", "delete"); code != exitState || typed(files) != before {
		t.Errorf("delete with an unfetched commit: exit code %d; the host has:\n%s", code, typed(files))
	}
	environment, err := os.ReadFile(fmt.Sprint("/proc/", d.pid("app", "qemu.pid"), "/environ"))
	if err != nil || bytes.Contains(environment, []byte(key)) {
		t.Errorf("QEMU's environment has the key, or is unreadable: %v", err)
	}
	d.must("suspend") // which writes the guest's memory to a file
	d.onHost(`grep -qF "$2" "$0"/ccloudvm/instances/app/memory*; ! grep -rlF "$1" "$0"`, d.home, key, placeholder)
	d.must("resume")
	typed(`git push "$vm" main:pushed`)
	d.must("run", "--", "git", "rev-parse", "pushed")

	if out := typed("git fetch app; git merge --ff-only app/agent; ccloudvm delete; cat fixed; git status --porcelain; git remote; git branch -r"); !strings.HasSuffix(out, "\nFix the failing test, and commit\n M notes\n") {
		t.Errorf("after the merge:\n%s", out)
	}

	// The project still gets a copy, although its VM is gone.
	if d.must("run", "--rm", "--", "sh", "-c", "echo more >>fixed"); !strings.Contains(d.said, "/ccloudvm-edits") {
		t.Error("a throw-away VM does not name its work")
	}
	typed(`git show "$(git branch -r --format '%(refname)' --list '*/ccloudvm-edits'):fixed" | grep more; ! grep more fixed`)

	d.must("up")
	d.must("run", "--", "sh", "-c", "git init -q service; echo draft >service/plan")
	if code, _ := d.call("", "delete"); code != exitState || !strings.Contains(d.said, d.dir+"/service/plan") || !strings.Contains(d.said, "ccloudvm delete --fetch app") {
		t.Errorf("delete with work in another repository: exit code %d: %s", code, d.said)
	}
	d.must("delete", "--fetch")
	typed(`git show app/ccloudvm-service-edits:plan | grep draft`)
}
