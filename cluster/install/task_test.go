package install

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	shared "github.com/ciaocloud/ciao/cluster/controller/ha/members/settings"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/yamlfile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// taskSite is a member whose daemons are a map from their names to their identities.
type taskSite struct {
	*testing.T
	task
	running map[string]string
	started []string // since the last call of do
	kill    int      // the task ends at this call of apply, counted from one
}

var errKilled = errors.New("killed")

func addressesAt(host string) cluster.ControllerAddresses { return config.Cluster{}.AddressesAt(host) }

// newTaskSite writes the cluster file of a machine of the cluster of first.test.
func newTaskSite(t *testing.T, host string) *taskSite {
	s := &taskSite{T: t, task: task{member: Member{t.TempDir()}, addresses: addressesAt(host)}}
	s.site = site{Harness: Harness{Apply: []string{"unused"}}, apply: s.apply}
	_, err := WriteClusterFile(s.member.ClusterFile(), fmt.Sprintf(`# mine
api_version: ciao/v1
name: lab
pki: {directory: %s/pki}
scheduler: {addresses: ["first.test:8888"]}
controller: {address: "first.test:8889", directory: %[1]s/controller}
launcher: {directory: %[1]s}
network: {underlay: eth0, open: [8890/udp]}
`, s.member.Directory))
	require.NoError(t, errors.Join(err, os.Mkdir(s.member.PKI().Directory, 0o755)))
	return s
}

func newNode(t *testing.T, authority *certs.Authority) *taskSite {
	s := newTaskSite(t, "second.test")
	require.NoError(t, errors.Join(certs.SaveCertificate(s.member.PKI().CAFile(), authority.Certificate), s.member.Certify(authority), s.apply(t.Context())))
	return s
}

// newFirst returns a lone controller with a web UI, and the order that promotes another node.
func newFirst(t *testing.T) (*taskSite, *certs.Authority, api.TaskOrder) {
	s := newTaskSite(t, "first.test")
	s.edit(map[string]any{
		"scheduler.placement": "spread",
		"web": map[string]string{
			"url": "https://ui.test", "listen": ":443", "certificate": s.member.selfSignedFile(), "key": s.member.selfSignedFile(),
		},
	})
	authority, err := s.member.Found("api.test")
	require.NoError(t, errors.Join(err, s.apply(t.Context())))
	settings, err := shared.Read(s.config())
	require.NoError(t, err)
	key, err := os.ReadFile(s.member.PKI().CAKeyFile())
	require.NoError(t, err)
	return s, authority, api.TaskOrder{
		Others:   []cluster.ControllerAddresses{s.addresses},
		Settings: settings,
		Join:     &api.StoreInvitation{Ticket: "one", AuthorityKey: string(key), Token: "token", Members: []string{"first.test:8896", "second.test:8896"}},
	}
}

func (s *taskSite) apply(context.Context) error {
	if s.kill--; s.kill == 0 {
		return errKilled
	}
	daemons, err := s.member.Daemons(os.Args[0])
	now := map[string]string{}
	for _, d := range daemons {
		if now[d.Name] = d.Identity; s.running[d.Name] != d.Identity {
			s.started = append(s.started, d.Name)
		}
	}
	s.running = now
	return err
}

// do runs a step that must start exactly these daemons.
func (s *taskSite) do(step func(context.Context, api.TaskOrder) error, order api.TaskOrder, want ...string) {
	s.Helper()
	s.started = nil
	require.NoError(s, step(s.Context(), order))
	if !slices.Equal(s.started, want) {
		s.Errorf("it starts %v, want %v", s.started, want)
	}
}

func (s *taskSite) config() config.Cluster {
	settings, err := config.Load(s.member.ClusterFile())
	require.NoError(s, err)
	return settings
}

func (s *taskSite) edit(keys map[string]any) {
	_, text, err := s.member.read()
	require.NoError(s, err)
	text, err = yamlfile.Set(text, keys)
	require.NoError(s, err)
	_, err = WriteClusterFile(s.member.ClusterFile(), text)
	require.NoError(s, err)
}

func (s *taskSite) certificate(name string) certs.Summary {
	certificate, err := certs.LoadCertificate(s.member.PKI().CertificateFile(name))
	require.NoError(s, err)
	return certs.Inspect(certificate)
}

func (s *taskSite) files() (names []string) {
	require.NoError(s, filepath.WalkDir(s.member.Directory, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && name != s.member.PKI().ControllersFile() {
			names = append(names, strings.TrimPrefix(name, s.member.Directory+"/"))
		}
		return err
	}))
	return names
}

func TestJoinTask(t *testing.T) {
	_, authority, order := newFirst(t)
	s := newNode(t, authority)
	before := s.files()
	_, _, foreign := newFirst(t)
	if err := s.join(t.Context(), foreign); !errors.Is(err, cluster.ErrConflict) || !slices.Equal(s.files(), before) {
		t.Errorf("with another CA's key: %v, and the files %v", err, s.files())
	}

	s.do(s.join, order, "scheduler", "controller", "launcher", "web")
	c := s.config()
	if c.OwnAddresses() != s.addresses || !c.Scheduler.Standby || c.Scheduler.Placement != "spread" || len(c.Network.Open) != 4 {
		t.Errorf("the cluster file is %+v", c)
	}
	for name, wanted := range map[string][]string{config.APICertificate: {"second.test", "api.test"}, config.SchedulerCertificate: {"second.test"}} {
		names := s.certificate(name).Names
		if slices.Contains(names, "first.test") || slices.ContainsFunc(wanted, func(one string) bool { return !slices.Contains(names, one) }) {
			t.Errorf("the certificate %s is for %v", name, names)
		}
	}
	s.do(s.join, order)

	order.Settings.APINames = append(order.Settings.APINames, "new.test")
	order.Settings.Keys["controller.queue"] = `"1m0s"`
	s.do(s.adopt, order, "scheduler", "controller", "web")
	if names := s.certificate(config.APICertificate).Names; !slices.Contains(names, "new.test") {
		t.Errorf("after an adoption the API's certificate is for %v", names)
	}

	identity := s.certificate(config.ControllerCertificate).Identity
	order.Join.Ticket, s.kill = "two", 1
	if err := s.join(t.Context(), order); !errors.Is(err, errKilled) {
		t.Fatalf("the old controller is not stopped first: %v", err)
	}
	s.do(s.join, order, "scheduler", "controller")
	if s.certificate(config.ControllerCertificate).Identity == identity {
		t.Error("a new promotion keeps an identity that may be revoked")
	}
}

func TestEraseTaskUndoesJoin(t *testing.T) {
	_, authority, order := newFirst(t)
	for kill := 1; kill <= 2; kill++ {
		s := newNode(t, authority)
		files, settings := s.files(), s.config()
		require.NoError(t, s.join(t.Context(), order))
		if s.kill = kill; !errors.Is(s.erase(t.Context(), order), errKilled) {
			t.Fatalf("the task was not interrupted at step %d", kill)
		}
		require.NoError(t, s.erase(t.Context(), order))
		settings.Scheduler.Placement = "spread"
		if difference := cmp.Diff(files, s.files()) + cmp.Diff(settings, s.config()); difference != "" || len(s.running) != 1 {
			t.Errorf("after an interruption at step %d, %v run, and the node differs:\n%s", kill, s.running, difference)
		}
	}
}

func TestFirstMachineSharesAndIsErased(t *testing.T) {
	s, _, _ := newFirst(t)
	order := api.TaskOrder{Others: []cluster.ControllerAddresses{addressesAt("second.test"), addressesAt("third.test")}}
	if err := s.erase(t.Context(), order); !errors.Is(err, cluster.ErrConflict) {
		t.Fatalf("erasing a lone controller: %v", err)
	}
	s.do(s.share, order, "scheduler", "controller", "launcher", "web")
	s.do(s.share, order)
	if c := s.config(); !c.Replicated() || !slices.Contains(c.Network.Open, "8896/tcp") {
		t.Errorf("the cluster file is %+v", c)
	}
	s.edit(map[string]any{"scheduler.addresses": []string{"second.test:8888", "first.test:8888"}})
	address, schedulers := movedTo(s.config(), "moved.test")
	if address != "moved.test:8889" || !slices.Equal(schedulers, []string{"second.test:8888", "moved.test:8888"}) {
		t.Errorf("a new address gives %s and %v", address, schedulers)
	}

	require.NoError(t, s.erase(t.Context(), order))
	want := []string{"cluster.yaml", "pki/ca.pem", "pki/launcher-key.pem", "pki/launcher.pem", "pki/web-self-signed.pem"}
	c, text, err := s.member.read()
	if err != nil || !slices.Equal(s.files(), want) || c.Controller.Address != "second.test:8889" ||
		!strings.Contains(text, "# mine") || strings.Contains(text, "first.test") {
		t.Errorf("the machine has %v and\n%s%v", s.files(), text, err)
	}
}

func TestFormerControllerProposesAnAddressThatItHas(t *testing.T) {
	for _, c := range []struct{ had, public, want string }{
		{had: "first.test", want: "first.test"},
		{had: "127.0.0.2", want: "127.0.0.2"},
		{had: "192.0.2.1", want: "127.0.0.1"}, // the source of its route to the other controller
		{had: "192.0.2.1", public: "192.0.2.1", want: "192.0.2.1"},
	} {
		s := newTaskSite(t, c.had)
		s.edit(map[string]any{"controller.address": c.had + ":8889", "controller.store.listen": ":8896", "scheduler.standby": true})
		settings := s.config()
		settings.Network.PublicAddress = c.public
		require.NoError(t, directory.Save(settings, []string{"127.0.0.1:8889"}, nil))
		if got, err := s.site.addresses(settings); err != nil || got != addressesAt(c.want) {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
}

// TestTaskIsRefusedEarly checks that a machine that cannot be a controller never posts its
// addresses, for which the cluster would add a member. Its first controller cannot serve.
func TestTaskIsRefusedEarly(t *testing.T) {
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	pair, err := authority.Issue(certs.Web("127.0.0.1"))
	require.NoError(t, err)
	serve := func(handler http.HandlerFunc) string {
		server := httptest.NewUnstartedServer(handler)
		server.TLS = &tls.Config{Certificates: []tls.Certificate{*pair.TLS()}}
		server.StartTLS()
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	var mu sync.Mutex
	var posts []api.TaskProgress
	outdated := serve(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.ElsewhereHeader, string(cluster.CauseOutdated))
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(api.ProblemOf(cluster.ErrUnavailable))
	})
	working := serve(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		posts = append(posts, api.TaskProgress{})
		_ = json.NewDecoder(r.Body).Decode(&posts[len(posts)-1])
		_ = json.NewEncoder(w).Encode(api.TaskOrder{Kind: cluster.TaskJoin, Wait: "its addresses"})
	})
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()

	s := newNode(t, authority)
	s.edit(map[string]any{"controller.address": outdated, "controller.listen": taken.Addr().String(), "scheduler.listen": taken.Addr().String()})
	require.NoError(t, directory.Save(s.config(), []string{outdated, working}, nil))
	for _, want := range []string{"does not supervise", "controller.listen is not available"} {
		err := RunTask(t.Context(), s.member.ClusterFile(), "id", slog.New(slog.DiscardHandler))
		mu.Lock()
		if !errors.Is(err, cluster.ErrConflict) || len(posts) != 2 || !strings.Contains(posts[1].Problem, want) ||
			posts[0].Addresses.API+posts[1].Addresses.API != "" {
			t.Errorf("%v after the posts %+v, want %q", err, posts, want)
		}
		posts = nil
		mu.Unlock()
		require.NoError(t, s.member.SetHarness(Harness{Apply: []string{"unused"}, StoreListen: taken.Addr().String()}))
	}
}
