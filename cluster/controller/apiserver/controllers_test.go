package apiserver_test

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func launcherOf(t *testing.T, a *apiservertest.API, machine int) prober {
	id := sure(ssntp.ParseID(apiservertest.Machines[machine]))(t)
	return newProber(t, a, a.User(certs.Node(id, ssntp.RoleAgent)), "")
}

func TestPromotionIsAuditedWithoutItsSecrets(t *testing.T) {
	a := apiservertest.NewPromotable(t)
	ctx, operator := t.Context(), a.Client(a.Operator())
	if promoted := sure(operator.Promote(ctx, "second", "third"))(t); len(promoted) != 2 || len(sure(operator.Controllers(ctx))(t)) != 3 {
		t.Fatalf("promoted: %+v", promoted)
	}
	task := sure(state.Controllers.Get(a.Controller.View(), apiservertest.Machines[1]))(t).Task
	progress := string(sure(json.Marshal(api.TaskProgress{ID: task.ID, Addresses: a.AddressesOf(1)}))(t))
	second, third := launcherOf(t, a, 1), launcherOf(t, a, 2)
	if _, text := second.send("POST", api.TaskPath, progress); !strings.Contains(text, `"wait"`) {
		t.Fatalf("before it is a learner: %s", text)
	}
	a.PutVoter(1, func(c *cluster.Controller) { c.Role, c.Task = cluster.ControllerLearner, task })
	if _, text := third.send("POST", api.TaskPath, progress); strings.Contains(text, apiservertest.AuthorityKey) {
		t.Error("another node gets the key")
	}
	for body, status := range map[string]int{"[": 422, `{"problem": "` + strings.Repeat("x", 65<<10) + `"}`: 413} {
		if response, text := second.send("POST", api.TaskPath, body); response.StatusCode != status {
			t.Errorf("a body of %d bytes: %s %s", len(body), response.Status, text)
		}
	}
	response, text := second.send("POST", api.TaskPath, progress)
	if !strings.Contains(text, apiservertest.AuthorityKey) || response.Header.Get("Cache-Control") != "no-store" {
		t.Fatalf("the learner's order: %v %s", response.Header, text)
	}
	require.NoError(t, operator.Demote(ctx, "third"))

	var log api.List[api.AuditRecord]
	reader := newProber(t, a, a.Operator(), "")
	a.Until("the records are stored", func() bool {
		_, text = reader.send("GET", api.Version+"/audit", "")
		require.NoError(t, json.Unmarshal([]byte(text), &log))
		return len(log.Items) >= 3
	})
	var got []string
	for _, r := range log.Items {
		got = append(got, strings.Join(strings.Fields(r.User+" "+r.Operation+" "+cmp.Or(strings.Join(r.Objects, ","), r.Object)+" "+r.Options), " "))
	}
	want := []string{"node/second run-task ca-key", "root demote-controller third", "root promote-nodes second,third"}
	if slices.Sort(got); !slices.Equal(got, want) || strings.Contains(text, task.ID) || strings.Contains(text, apiservertest.AuthorityKey) {
		t.Errorf("the audit log has %q, want %q and no secret: %s", got, want, text)
	}
}

func TestNodeThatIsSetAsideIsNoWitness(t *testing.T) {
	a := apiservertest.NewPromotable(t)
	a.Change(func(tx store.Tx) error {
		leader, _ := state.Nodes.Get(tx, apiservertest.Machines[0])
		leader.Faults = []cluster.Fault{{Cause: cluster.CauseTunnel, Peer: apiservertest.Machines[2], Failover: time.Now()}}
		return state.Nodes.Put(tx, leader)
	})
	if _, text := launcherOf(t, a, 1).send("GET", api.WitnessPath, ""); !strings.Contains(text, `"127.0.0.3"`) {
		t.Errorf("the witness is not the other end of the leader's broken tunnel: %s", text)
	}
}

func TestAnswersNameAllControllers(t *testing.T) {
	a := apiservertest.NewPromotable(t)
	tenant, stranger := newProber(t, a, a.Tenant(apiservertest.Blue), ""), newProber(t, a, "", "")
	named := func(p prober) string {
		response, _ := p.send("GET", api.Version+"/caller", "")
		return response.Header.Get(api.ControllersHeader)
	}
	if got := named(tenant); got != "" {
		t.Errorf("a lone controller names %s", got)
	}
	a.PutVoter(0)
	a.PutVoter(1)
	a.PutVoter(2, func(c *cluster.Controller) { c.Role = cluster.ControllerPromoting })
	leader, own := a.AddressesOf(1), a.AddressesOf(0)
	a.Change(func(tx store.Tx) error {
		return state.Offices.Put(tx, state.Office{Key: state.Leader, Holder: leader.API})
	})
	if got, want := named(tenant), leader.API+","+own.API; got != want || named(stranger) != "" {
		t.Errorf("a tenant learns %q, want %q; a stranger %q", got, want, named(stranger))
	}
	if _, text := launcherOf(t, a, 2).send("GET", api.WitnessPath, ""); !strings.Contains(text, `"127.0.0.2"`) {
		t.Errorf("the witness is not the leader's node: %s", text)
	}
	if _, text := launcherOf(t, a, 1).send("GET", api.SelfPath, ""); !strings.Contains(text, `"membership"`) {
		t.Errorf("a voter's machine is not told to keep its controller running: %s", text)
	}
	token := sure(a.Client(a.Operator()).CreateToken(t.Context(), api.CreateToken{}))(t)
	request := sure(certs.NewRequest(sure(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(t)))(t)
	secret := sure(cluster.ParseJoinToken(token.Token))(t).Secret
	body := sure(json.Marshal(api.JoinCluster{Secret: secret, Name: "fourth", Request: string(request), Time: time.Now()}))(t)
	var joined api.Joined
	_, text := stranger.send("POST", api.Version+"/join", string(body))
	require.NoError(t, json.Unmarshal([]byte(text), &joined))
	if s := joined.Settings; !slices.Equal(s.Scheduler.Addresses, []string{leader.Scheduler, own.Scheduler}) || s.Controller.Address != own.API {
		t.Errorf("a joining machine gets %s", text)
	}
}

func TestControllerGauges(t *testing.T) {
	a := apiservertest.NewPromotable(t)
	operator := newProber(t, a, a.Operator(), "")
	expect := func(what string, gauges ...string) {
		t.Helper()
		_, text := operator.send("GET", "/metrics", "")
		for _, gauge := range gauges {
			if !strings.Contains(text, "\nciao_controller_"+gauge+"\n") {
				t.Errorf("%s: no %s", what, gauge)
			}
		}
	}
	expect("alone", "serving 1", "voters 1", "spare_voters 0", "down_controllers 0")
	for machine := range 3 {
		a.PutVoter(machine)
	}
	expect("three", "voters 3", "spare_voters 1", "down_controllers 0", "full_controllers 0")
	a.PutVoter(2, func(c *cluster.Controller) { c.Report.Cause = cluster.CauseOutdated })
	expect("one is outdated", "spare_voters 1", "down_controllers 1")
	a.PutVoter(2, func(c *cluster.Controller) { c.Report.Cause = cluster.CauseStoreDisk })
	expect("one is full", "spare_voters 0", "down_controllers 0", "full_controllers 1")
	a.PutVoter(2, func(c *cluster.Controller) { c.Down = time.Now() })
	expect("one is down", "spare_voters 0", "down_controllers 1", "full_controllers 0")
}

// expectRefusal checks what a controller answers while it cannot serve.
func expectRefusal(t *testing.T, a *apiservertest.API, address, metricsKey, reason string, cause cluster.Cause) {
	t.Helper()
	as := func(certificate, token string) prober {
		p := newProber(t, a, certificate, token)
		p.address = address
		return p
	}
	operator := as(a.Operator(), "")
	for name, p := range map[string]prober{"an operator": operator, "a wrong token": as("", "wrong"), "a node": as(a.Node(), "")} {
		response, text := p.send("POST", api.Version+"/tenants", `{"name": "red"}`)
		if response.StatusCode != http.StatusServiceUnavailable || response.Header.Get(api.ElsewhereHeader) != string(cause) ||
			!strings.Contains(text, reason) {
			t.Errorf("%s gets %s %v %s", name, response.Status, response.Header, text)
		}
		if len(response.TLS.PeerCertificates) != 2 {
			t.Error("a joining machine would not find the CA")
		}
		if response, _ := p.send("GET", api.ReportPath, ""); response.StatusCode == http.StatusOK {
			t.Errorf("%s gets the report", name)
		}
	}
	if response, text := as(a.Daemon(), "").send("GET", api.ReportPath, ""); response.StatusCode != http.StatusOK ||
		!strings.Contains(text, `"version":"test"`) {
		t.Errorf("the report: %s %s", response.Status, text)
	}
	if response, text := operator.send("GET", "/metrics", ""); !strings.Contains(text, "\nciao_controller_serving 0\n") {
		t.Errorf("the metrics: %s %.200s", response.Status, text)
	}
	if response, text := as("", metricsKey).send("GET", "/metrics", ""); !strings.Contains(text, "\nciao_controller_serving 0\n") {
		t.Errorf("the metrics for a key: %s %.200s", response.Status, text)
	}
	if _, text := as("", "ciao_metrics_wrong").send("GET", "/metrics", ""); strings.Count(text, "# TYPE") > 1 {
		t.Errorf("a wrong key gets %.200s", text)
	}
	if response, _ := as(a.Tenant(apiservertest.Blue), "").send("GET", "/metrics", ""); response.StatusCode == http.StatusOK {
		t.Error("a tenant gets the metrics")
	}
}

func TestRevokedControllerIsToldSo(t *testing.T) {
	a := apiservertest.NewPromotable(t)
	id := ssntp.NewID()
	former := newProber(t, a, a.User(certs.Node(id, ssntp.RoleController)), "")
	require.NoError(t, a.Authority.RevokeNode(a.Revoked(), id))
	if response, text := former.send("GET", api.ReportPath, ""); !strings.Contains(text, `"cause":"`+string(cluster.CauseRevoked)) {
		t.Errorf("%s %s", response.Status, text)
	}
}

func TestWithoutAQuorum(t *testing.T) {
	a := apiservertest.NewPromotable(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	request := sure(http.NewRequestWithContext(ctx, "GET", "https://"+a.Address+api.Version+"/watch", nil))(t)
	watch := sure(newProber(t, a, a.Operator(), "").transport.RoundTrip(request))(t)
	defer watch.Body.Close()
	key := sure(a.Client(a.Operator()).CreateAPIKey(ctx, api.CreateAPIKey{Name: "prometheus", Role: cluster.RoleMetrics}))(t)
	a.SetQuorum(false)
	expectRefusal(t, a, a.Address, key.Key, "no quorum", cluster.CauseNoQuorum)
	if _, err := io.ReadAll(watch.Body); err != nil || watch.StatusCode != http.StatusOK {
		t.Errorf("the watch does not end: %s, %v", watch.Status, err)
	}
	a.SetQuorum(true)
	a.Until("it serves again, and has not acted on a refused request", func() bool {
		_, err := a.Client(a.Operator()).Tenant(ctx, "red")
		return errors.Is(err, cluster.ErrNotFound)
	})
}

func TestRefuse(t *testing.T) {
	a := apiservertest.NewStill(t)
	listener := sure(net.Listen("tcp", "127.0.0.1:0"))(t)
	pair := sure(a.Authority.Issue(certs.Web("127.0.0.1")))(t)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- apiserver.Refuse(ctx, listener, apiserver.RefusalConfig{
			Certificate: func() (tls.Certificate, error) { return *pair.TLS(), nil },
			ClientCAs:   a.Authority.Pool(),
			Report: func(context.Context) cluster.ControllerReport {
				return cluster.ControllerReport{Version: "test", Cause: cluster.CauseOutdated, Reason: "upgrade this machine"}
			},
		})
	}()
	expectRefusal(t, a, listener.Addr().String(), "ciao_metrics_unchecked", "upgrade this machine", cluster.CauseOutdated)
	stop()
	require.NoError(t, <-ended)
}
