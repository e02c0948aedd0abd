package daemon

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
	"github.com/ciaocloud/ciao/ssntp/ssntptest"
)

// running is a scheduler with its files.
type running struct {
	t         *testing.T
	authority *certs.Authority
	config    config.Cluster
	log       safeBuffer
}

type safeBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *safeBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

func (b *safeBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

func runTestScheduler(t *testing.T) *running {
	t.Helper()
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	own, err := authority.Issue(certs.Node(ssntp.NewID(), ssntp.RoleScheduler, "127.0.0.1"))
	require.NoError(t, err)
	directory := t.TempDir()
	address := ssntptest.FreeAddress(t)
	text := "api_version: ciao/v1\nname: test\npki: {directory: " + directory + "}\nnetwork: {underlay: lo}\n" +
		"scheduler: {listen: '" + address + "', metrics: '" + strings.Replace(address, "127.0.0.1", "127.0.0.2", 1) + "', directory: " + directory + ", addresses: ['127.0.0.1:1']}\n"
	r := &running{t: t, authority: authority}
	r.config, err = config.Parse("test", []byte(text))
	require.NoError(t, err)
	pki := r.config.PKI
	require.NoError(t, authority.Save(pki.CAFile(), pki.CAKeyFile()))
	require.NoError(t, own.Save(pki.CertificateFile(config.SchedulerCertificate), pki.KeyFile(config.SchedulerCertificate)))
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- runScheduler(ctx, Environment{Config: r.config, Log: &r.log}) }()
	t.Cleanup(func() { stop(); require.NoError(t, <-ended) })
	r.until("it listens", func() bool { return regexp.MustCompile("scheduler listens").MatchString(r.log.String()) })
	r.until("the tap is there", func() bool { _, err := os.Stat(r.config.Scheduler.TapSocket()); return err == nil })
	return r
}

// until polls a condition with a generous deadline.
func (r *running) until(what string, condition func() bool) {
	r.t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	deadline := time.After(2 * time.Minute)
	for !condition() {
		select {
		case <-tick.C:
		case <-deadline:
			r.t.Fatalf("waited in vain until %s:\n%s", what, r.log.String())
		}
	}
}

// agent runs a client with a certificate.
func (r *running) agent(pair *certs.Pair) (*ssntp.Client, *ssntptest.Log) {
	log := new(ssntptest.Log)
	client, _ := ssntptest.RunClient(r.t, ssntp.ClientConfig{
		Addresses: []string{r.config.Scheduler.Listen}, Certificate: ssntptest.Source(pair.TLS()), Roots: r.authority.Pool(), Handler: log.Handler(),
	})
	return client, log
}

func (r *running) issue() *certs.Pair {
	pair, err := r.authority.Issue(certs.Node(ssntp.NewID(), ssntp.RoleAgent))
	require.NoError(r.t, err)
	return pair
}

// TestSchedulerShowsItsFrames to its own user, and to nobody else.
func TestSchedulerShowsItsFrames(t *testing.T) {
	r := runTestScheduler(t)
	// before, its directory keeps others out
	r.until("the socket is for its own user only", func() bool {
		info, err := os.Stat(r.config.Scheduler.TapSocket())
		return err == nil && info.Mode() == fs.ModeSocket|0o600
	})
	agent, log := r.agent(r.issue())
	log.Connected(t)
	ctx, stop := context.WithCancel(t.Context())
	sending := make(chan error, 1)
	go func() { // until it is seen: nothing says when looking has begun
		var err error
		for ctx.Err() == nil && err == nil {
			err = agent.Send(t.Context(), ssntp.Frame{Operand: ssntp.Ready, Payload: []byte("room")})
		}
		sending <- err
	}()
	for record, err := range Tap(ctx, r.config.Scheduler) {
		require.NoError(t, err)
		if record.Operand == "NodeConnected" { // looking began before the agent was announced
			continue
		}
		if want := agent.Identity().ID.String(); record.From != want || record.Operand != "Ready" || record.Bytes != 4 || record.Roles != "agent" {
			t.Errorf("saw %+v, want a Ready from %s", record, want)
		}
		break
	}
	stop()
	require.NoError(t, <-sending)
}

// TestSchedulerRefusesRevoked: while it runs a certificate is revoked.
func TestSchedulerRefusesRevoked(t *testing.T) {
	r := runTestScheduler(t)
	good, bad := r.issue(), r.issue()
	require.NoError(t, Revoke(r.config.PKI, []string{bad.Certificate.SerialNumber.Text(16)}))
	r.agent(bad)
	r.until("the revoked one is refused", func() bool { return regexp.MustCompile("refused a connection.*revoked").MatchString(r.log.String()) })
	_, log := r.agent(good)
	log.Connected(t)
}

func TestSchedulerServesMetrics(t *testing.T) {
	r := runTestScheduler(t)
	_, log := r.agent(r.issue())
	log.Connected(t)
	r.until("the metrics have the agent", func() bool {
		answer, err := http.Get("http://" + r.config.Scheduler.Metrics + "/metrics")
		if err != nil {
			return false // it does not listen yet
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		return err == nil && strings.Contains(string(text), `ciao_scheduler_peers{role="agent"} 1`)
	})
}
