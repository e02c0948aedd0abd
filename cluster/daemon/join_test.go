package daemon

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store/backupfile"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
	"github.com/ciaocloud/ciao/ssntp/ssntptest"
)

// runs has a daemon run until the test ends.
func runs(t *testing.T, run func(context.Context) error) {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	t.Cleanup(func() { stop(); require.NoError(t, <-ended) })
}

// quietNetwork is a node's network that is always as wanted.
type quietNetwork struct{}

func (quietNetwork) Apply(context.Context, network.Node) (network.NodeFacts, error) {
	return network.NodeFacts{Underlay: netip.MustParseAddr("192.0.2.7"), MTU: 1450}, nil
}

func (quietNetwork) Remove(context.Context) error { return nil }

// TestMachineJoins takes a machine from its token to a node that works, and on to its next
// certificate, which its connection adopts. Scheduler and controller are the real ones, and their
// certificates expire as they start.
func TestMachineJoins(t *testing.T) {
	e, authority, log := firstMachine(t)
	r := &running{t: t} // for until
	runs(t, func(ctx context.Context) error { return runController(ctx, e) })
	r.until("all certificates are fresh, that of root last", func() bool {
		c, err := certs.LoadCertificate(e.Config.PKI.AdminFile())
		return err == nil && time.Until(c.NotAfter) > 300*24*time.Hour
	})
	runs(t, func(ctx context.Context) error { return runScheduler(ctx, e) })

	operator, err := client.New(client.Config{Controller: e.Config.Controller.Listen, Certificate: e.Config.PKI.AdminFile(), CA: e.Config.PKI.CAFile()})
	require.NoError(t, err)
	defer operator.Close()
	var created api.Token
	r.until("the API answers", func() bool {
		created, err = operator.CreateToken(t.Context(), api.CreateToken{})
		return err == nil
	})
	token, err := cluster.ParseJoinToken(created.Token)
	require.NoError(t, err)

	directory := t.TempDir()
	file := filepath.Join(directory, "cluster.yaml")
	member, err := install.Enroll(t.Context(), install.Enrollment{
		Address: e.Config.Controller.Listen, Token: token, Name: "node-7", PKI: config.PKI{Directory: filepath.Join(directory, "pki")},
	})
	require.NoError(t, err)
	require.NoError(t, member.Save(file, "network: {underlay: lo}\nlauncher: {directory: "+directory+"}\n"))
	n := node{Environment: Environment{Config: loaded(t, file), Log: log}}
	n.logger = n.Environment.logger()
	before := age(t, authority, n.Config.PKI)

	dials := n.launch(t)
	r.until("the node is ready", func() bool {
		node, err := operator.Node(t.Context(), "node-7")
		return err == nil && node.State == cluster.NodeReady && node.ID == member.Node
	})
	r.until("it has a fresh certificate", func() bool {
		now, err := certs.LoadCertificate(n.Config.PKI.CertificateFile(config.LauncherCertificate))
		return err == nil && now.NotAfter.After(before.Add(300*24*time.Hour))
	})
	r.until("its connection has adopted that", func() bool { return dials.Load() > 1 })
	if node, err := operator.Node(t.Context(), "node-7"); err != nil || node.State != cluster.NodeReady {
		t.Errorf("meanwhile the node became %+v, %v", node, err)
	}
}

// firstMachine has all that scheduler and controller need. Their certificates live for a second.
func firstMachine(t *testing.T) (Environment, *certs.Authority, *safeBuffer) {
	t.Helper()
	directory, log := t.TempDir(), &safeBuffer{}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log.String())
		}
	})
	hub := ssntptest.FreeAddress(t)
	c, err := config.Parse("test", fmt.Appendf(nil, `api_version: ciao/v1
name: test
pki: {directory: %[1]s/pki}
scheduler: {listen: '%[2]s', directory: %[1]s, addresses: ['%[2]s']}
controller: {listen: '%[3]s', directory: %[1]s}
network: {underlay: lo}
`, directory, hub, ssntptest.FreeAddress(t)))
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(c.PKI.Directory, 0o755))
	authority, err := install.Authority(c.PKI, "test")
	require.NoError(t, err)
	for name, subject := range map[string]certs.Subject{
		config.SchedulerCertificate: certs.Node(ssntp.NewID(), ssntp.RoleScheduler, "127.0.0.1"), config.ControllerCertificate: certs.Node(ssntp.NewID(), ssntp.RoleController), config.APICertificate: certs.Web("127.0.0.1"),
	} {
		subject.Lifetime = time.Second
		require.NoError(t, install.Issue(authority, c.PKI, name, func() certs.Subject { return subject }))
	}
	root := certs.User("root", "admin")
	root.Lifetime = time.Second
	require.NoError(t, install.IssueUser(authority, c.PKI.AdminFile(), root))
	return Environment{Config: c, Log: log}, authority, log
}

func loaded(t *testing.T, file string) config.Cluster {
	t.Helper()
	c, err := config.Load(file)
	require.NoError(t, err)
	return c
}

// age replaces the launcher's certificate by one for the same key of whose life half has passed,
// because certificates begin five minutes early.
func age(t *testing.T, authority *certs.Authority, pki config.PKI) (expires time.Time) {
	t.Helper()
	pair, err := certs.Load(pki.CertificateFile(config.LauncherCertificate), pki.KeyFile(config.LauncherCertificate))
	require.NoError(t, err)
	request, err := certs.NewRequest(pair.Key)
	require.NoError(t, err)
	subject := certs.SubjectOf(pair.Certificate)
	subject.Lifetime = 4 * time.Minute
	signed, err := authority.Sign(request, subject)
	require.NoError(t, err)
	old, err := certs.ParseCertificate(signed)
	require.NoError(t, err)
	require.NoError(t, certs.SaveCertificate(pki.CertificateFile(config.LauncherCertificate), old))
	return old.NotAfter
}

// launch runs a launcher as runLauncher does, with a simulated engine and network, and counts its
// dials.
func (n node) launch(t *testing.T) *atomic.Int32 {
	t.Helper()
	pki, dials := n.Config.PKI, &atomic.Int32{}
	settings, err := n.client(pki.CertificateFile(config.LauncherCertificate), pki.KeyFile(config.LauncherCertificate), nil, n.logger)
	require.NoError(t, err)
	settings.Limits.Recheck = 20 * time.Millisecond
	settings.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		if err == nil {
			dials.Add(1)
		}
		return conn, err
	}
	n.link, err = launcher.NewLink(settings)
	require.NoError(t, err)
	service, err := launcher.New(launcher.Config{
		Link: n.link, Directory: n.Config.Launcher.Directory, Network: quietNetwork{}, Hostname: n.Config.Launcher.Hostname,
		Drivers: []driver.Driver{simulate.New(simulate.NewEngine(simulate.Config{}))}, Logger: n.logger,
	})
	require.NoError(t, err)
	runs(t, func(ctx context.Context) error { return together(ctx, service.Run, n.renew) })
	return dials
}

// TestStoreIsKeptBeforeItIsMigrated: with the backup an older program can go on.
func TestStoreIsKeptBeforeItIsMigrated(t *testing.T) {
	var e Environment
	e.Config.Name, e.Config.TimeScale, e.Config.Controller.Directory, e.Log = "lab", 1, t.TempDir(), new(safeBuffer)
	if _, _, err := e.RestoreStore(t.Context(), "../controller/usecase/testdata/store-0.backup", backupfile.Restoring{}); err != nil {
		t.Fatal(err)
	}
	// A partial backup, left by a controller that crashed while writing it.
	require.NoError(t, os.WriteFile(e.Config.Controller.Directory+"/.before-migration-20260101T000000.000000.backup.ABCDEFGHIJ", nil, 0o600))
	for range 2 { // the second time there is nothing to migrate
		db, err := e.openStore(t.Context(), e.logger())
		require.NoError(t, err)
		require.NoError(t, db.Close())
	}
	kept, err := filepath.Glob(e.Config.Controller.Directory + "/*before-migration-*")
	if err != nil || len(kept) != 1 {
		t.Fatalf("kept are %v, %v", kept, err)
	}
	if found, err := backupfile.Check(t.Context(), state.Schema(), kept[0]); err != nil || found.Schema != 0 || found.Rows < 10 {
		t.Errorf("it has %+v, %v", found, err)
	}
}
