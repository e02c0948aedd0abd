package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdtest"
	"github.com/ciaocloud/ciao/cluster/internal/payload"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
	"github.com/ciaocloud/ciao/ssntp/ssntptest"
)

// controllerVariable makes the test's program a controller with this cluster file.
const controllerVariable = "CIAO_TEST_CONTROLLER"

func TestMain(m *testing.M) {
	text := os.Getenv(controllerVariable)
	if text == "" {
		os.Exit(m.Run())
	}
	settings, err := config.Parse(controllerVariable, []byte(text))
	if err == nil {
		err = runController(context.Background(), Environment{Config: settings, Log: os.Stderr})
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// controllerProcess is a controller that can be frozen.
type controllerProcess struct {
	*os.Process
	id  ssntp.ID
	log safeBuffer
}

// standsBy says whether the last thing that it said of the election is that another leads.
func (c *controllerProcess) standsBy() bool {
	log := c.log.String()
	return strings.LastIndex(log, "controller is on standby") > strings.LastIndex(log, "controller leads")
}

func startController(t *testing.T, hub *running, etcd *etcdtest.Cluster) *controllerProcess {
	c, pki := &controllerProcess{id: ssntp.NewID()}, config.PKI{Directory: t.TempDir()}
	require.NoError(t, hub.authority.Save(pki.CAFile(), pki.CAKeyFile()))
	for name, subject := range map[string]certs.Subject{
		config.ControllerCertificate: certs.Node(c.id, ssntp.RoleController), config.APICertificate: certs.Web("127.0.0.1"),
	} {
		pair, err := hub.authority.Issue(subject)
		require.NoError(t, err)
		require.NoError(t, pair.Save(pki.CertificateFile(name), pki.KeyFile(name)))
	}
	endpoints, err := json.Marshal(etcd.Endpoints)
	require.NoError(t, err)
	command := exec.CommandContext(t.Context(), "/proc/self/exe")
	command.Stderr = &c.log
	command.Env = append(os.Environ(), fmt.Sprintf(controllerVariable+`=api_version: ciao/v1
name: test
pki: {directory: %q}
network: {underlay: lo}
scheduler: {addresses: [%q]}
controller: {directory: %q, listen: %q, store: {endpoints: %s, ca: %q, certificate: %q, key: %q}}
`, pki.Directory, hub.config.Scheduler.Listen, t.TempDir(), ssntptest.FreeAddress(t), endpoints, etcd.CA, etcd.Certificate, etcd.Key))
	require.NoError(t, command.Start())
	c.Process = command.Process
	t.Cleanup(func() {
		_ = command.Wait() // it is killed
		if t.Failed() {
			t.Logf("controller %s:\n%s", c.id, c.log.String())
		}
	})
	return c
}

// witness is a node that reports instances of which no controller knows. Every controller hears of
// them, and whoever acts as the leader orders them stopped.
type witness struct {
	t    *testing.T
	link *ssntp.Client

	mu      sync.Mutex
	ordered map[string]ssntp.ID // by instance, who did
}

func (*witness) Connected(context.Context, ssntp.Identity, bool) {}
func (*witness) Disconnected(context.Context, error)             {}

func (w *witness) Receive(_ context.Context, f ssntp.Frame) {
	order, err := payload.Decode[payload.Stop](f.Payload)
	if f.Operand != ssntp.Stop || err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if other, found := w.ordered[order.Instance]; found && other != f.Source {
		w.t.Errorf("both controllers gave orders for %s", order.Instance)
	}
	w.ordered[order.Instance] = f.Source
}

// leader reports new instances until one of them is answered, and returns by whom.
func (w *witness) leader() (leader ssntp.ID) {
	w.t.Helper()
	var reported []string
	var last time.Time
	require.Eventually(w.t, "a controller gives orders", func() (found bool) {
		if time.Since(last) > 100*time.Millisecond {
			id := ssntp.NewID().String()
			body, err := payload.Encode(payload.InstanceReport{Instance: id, Generation: 1, State: cluster.Active})
			require.NoError(w.t, err)
			require.NoError(w.t, w.link.Send(w.t.Context(), ssntp.Frame{Operand: ssntp.InstanceState, Payload: body}))
			reported, last = append(reported, id), time.Now()
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		return slices.ContainsFunc(reported, func(id string) bool { leader, found = w.ordered[id]; return found })
	})
	return leader
}

// TestOneControllerLeads has two controllers on one etcd cluster. The leader is frozen, and wakes
// to reports that its successor has answered. Then the successor is killed.
func TestOneControllerLeads(t *testing.T) {
	etcd, hub := etcdtest.New(t), runTestScheduler(t)
	node := &witness{t: t, ordered: map[string]ssntp.ID{}}
	node.link, _ = ssntptest.RunClient(t, ssntp.ClientConfig{
		Addresses: []string{hub.config.Scheduler.Listen}, Certificate: ssntptest.Source(hub.issue().TLS()), Roots: hub.authority.Pool(), Handler: node,
	})
	first, second := startController(t, hub, etcd), startController(t, hub, etcd)
	hub.until("both are connected", func() bool { return strings.Count(hub.log.String(), "controller connected") >= 2 })
	if node.leader() != first.id {
		first, second = second, first
	}
	takesOver := func(c *controllerProcess, from string) {
		begun := time.Now()
		require.Eventually(t, "the other takes over from "+from, func() bool { return node.leader() == c.id })
		t.Logf("the other took over from %s after %v", from, time.Since(begun).Round(time.Millisecond))
	}

	require.NoError(t, first.Signal(syscall.SIGSTOP))
	takesOver(second, "a frozen leader")
	for range 20 {
		node.leader()
	}
	require.NoError(t, first.Signal(syscall.SIGCONT))
	require.Eventually(t, "one stands by", func() bool { return first.standsBy() || second.standsBy() })
	node.leader()

	// Frames keep their order: with its first order of the new term, all earlier ones have arrived.
	require.NoError(t, second.Kill())
	takesOver(first, "a dead leader")
}
