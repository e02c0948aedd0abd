// Package etcdtest gives tests a real etcd cluster: three members in this process, which require
// mutual TLS from clients. Each test has its own cluster, and members can be killed and restarted.
// Start reading at [New].
package etcdtest

import (
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

const (
	size  = 3
	ready = time.Minute
)

// Cluster is a running etcd cluster.
type Cluster struct {
	Endpoints []string // for clients
	// CA, Certificate and Key are the files that a client needs.
	CA, Certificate, Key string

	t         testing.TB
	realistic bool
	directory string
	addresses [size]address
	members   [size]*embed.Etcd // nil is one that was killed
	doors     [size]*door
}

// address is where a member is found: by the others, by its door, and by clients, who come in
// there.
type address struct{ peers, own, clients url.URL }

// New starts a cluster that ends with the test.
func New(t testing.TB) *Cluster { return newCluster(t, false) }

// NewRealistic is New for benchmarks: members sync their writes, have etcd's usual timeouts, and
// use TLS among themselves.
func NewRealistic(t testing.TB) *Cluster { return newCluster(t, true) }

func newCluster(t testing.TB, realistic bool) *Cluster {
	t.Helper()
	c := &Cluster{t: t, realistic: realistic, directory: t.TempDir(), addresses: addresses(t, realistic)}
	c.CA, c.Certificate, c.Key = c.file("ca.pem"), c.file("client.pem"), c.file("client-key.pem")
	authority, err := certs.NewAuthority("etcd", 0)
	require.NoError(t, err)
	require.NoError(t, certs.SaveCertificate(c.CA, authority.Certificate))
	save := func(subject certs.Subject, certificate, key string) {
		pair, err := authority.Issue(subject)
		require.NoError(t, err)
		require.NoError(t, pair.Save(certificate, key))
	}
	save(certs.User("controller", "etcd"), c.Certificate, c.Key)
	save(certs.Subject{User: "member", Tenants: []string{"etcd"}, Names: []string{"127.0.0.1"}}, c.file("member.pem"), c.file("member-key.pem"))
	c.startAll()
	return c
}

func (c *Cluster) file(name string) string { return filepath.Join(c.directory, name) }

// startAll starts all members and waits until they are ready, which none is alone.
func (c *Cluster) startAll() {
	c.t.Helper()
	c.t.Cleanup(func() {
		for i, member := range c.members {
			if member != nil {
				c.doors[i].close()
				member.Close()
			}
		}
	})
	for i := range size {
		c.Endpoints = append(c.Endpoints, c.addresses[i].clients.String())
		c.start(i)
	}
	for i := range size {
		c.await(i)
	}
}

func (c *Cluster) start(i int) {
	c.t.Helper()
	var all []string
	for k := range size {
		all = append(all, fmt.Sprintf("m%d=%s", k, c.addresses[k].peers.String()))
	}
	config := embed.NewConfig()
	config.Name, config.Dir = fmt.Sprint("m", i), c.file(fmt.Sprint("m", i))
	config.InitialCluster = strings.Join(all, ",")
	at := c.addresses[i]
	config.ListenPeerUrls, config.AdvertisePeerUrls = []url.URL{at.peers}, []url.URL{at.peers}
	config.ListenClientUrls, config.AdvertiseClientUrls = []url.URL{at.own}, []url.URL{at.clients}
	security := &config.ClientTLSInfo
	security.CertFile, security.KeyFile, security.TrustedCAFile, security.ClientCertAuth = c.file("member.pem"), c.file("member-key.pem"), c.CA, true
	if c.realistic {
		config.PeerTLSInfo = *security
	} else {
		// Members share a disk and a process with other tests. If syncs or heartbeats are late,
		// they keep electing leaders and answer nothing. A killed member loses no unsynced write.
		config.UnsafeNoFsync, config.TickMs, config.ElectionMs = true, 250, 2500
	}
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	member, err := embed.StartEtcd(config)
	require.NoError(c.t, err)
	c.members[i] = member
	c.doors[i], err = openDoor(at.clients.Host, at.own.Host)
	require.NoError(c.t, err)
}

func (c *Cluster) await(i int) {
	c.t.Helper()
	select {
	case <-c.members[i].Server.ReadyNotify():
	case err := <-c.members[i].Err():
		c.t.Fatal(err)
	case <-time.After(ready):
		c.t.Fatal("etcd is not ready")
	}
}

// Direct returns endpoints that lead to the members without the proxy that lets Kill cut
// connections.
func (c *Cluster) Direct() (endpoints []string) {
	for _, at := range c.addresses {
		endpoints = append(endpoints, at.own.String())
	}
	return endpoints
}

// Leader is the number of the member that leads.
func (c *Cluster) Leader() int {
	for i, member := range c.members {
		if member != nil && member.Server.Leader() == member.Server.MemberID() {
			return i
		}
	}
	c.t.Fatal("etcd has no leader")
	return 0
}

// Kill ends a member without its telling the others.
func (c *Cluster) Kill(member int) {
	c.doors[member].close()
	c.members[member].Server.HardStop()
	c.members[member].Close()
	c.members[member] = nil
}

// Return starts a member again that was killed, with what it had, and waits until it takes part.
func (c *Cluster) Return(member int) {
	c.t.Helper()
	c.start(member)
	c.await(member)
}

// addresses are free ones on loopback.
func addresses(t testing.TB, securePeers bool) (all [size]address) {
	t.Helper()
	for i := range all {
		for _, free := range []*url.URL{&all[i].peers, &all[i].own, &all[i].clients} {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			defer listener.Close() // at the end, so that all differ
			*free = url.URL{Scheme: "https", Host: listener.Addr().String()}
		}
		// TLS among peers tests only etcd, and its handshakes starve the test on a busy machine.
		if !securePeers {
			all[i].peers.Scheme = "http"
		}
	}
	return all
}
