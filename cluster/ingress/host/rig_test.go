package host_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/ingress/host"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/kernel"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// The test's program is also the proxy.
func TestMain(m *testing.M) {
	if len(os.Args) != 2 || os.Args[1] != "proxy" {
		_ = flag.Set("test.parallel", "6") // the tests mostly wait; the command line still overrides it
		os.Exit(m.Run())
	}
	if err := host.RunProxy(context.Background(), os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// lan is the network of the machines, and their client.
type lan struct {
	*networktest.Space
	t        *testing.T
	cluster  string
	machines int
}

func newLAN(t *testing.T) *lan {
	t.Parallel()
	l := &lan{Space: networktest.NewSpace(t), t: t, cluster: "t" + strings.ToLower(rand.Text()[:8])}
	l.IP("link add lan address 02:00:00:00:02:fe up type bridge")
	l.IP("addr add 192.0.2.1/24 dev lan")
	return l
}

// client keeps its connections if keep is set.
func (l *lan) client(keep bool) *http.Client {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return netns.Dial(ctx, l.File(), address)
	}
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: !keep}
	l.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: time.Minute}
}

// post returns the body of a successful response, or else the failure. A POST is never retried, so
// it exposes lost requests.
func post(client *http.Client, address, host, path string) string {
	request, _ := http.NewRequest(http.MethodPost, "http://"+address+path, strings.NewReader("body"))
	request.Host = host
	response, err := client.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return fmt.Sprint(response.Status, " ", string(body), err)
	}
	return string(body)
}

// node is a machine with a launcher that has only a fabric and an ingress.
type node struct {
	*lan
	name, address string
	machine       *networktest.Space
	engine        *networktest.Space
	network       *kernel.Node
	config        host.Config
	host          *host.Host
	stop          func() // ends the launcher, and leaves everything else

	mu      sync.Mutex
	wanted  network.Node // without the ingress
	enabled bool
	links   []network.Port
}

func (l *lan) node(isolated bool) *node {
	l.machines++
	n := &node{lan: l, name: fmt.Sprint("node-", l.machines), address: fmt.Sprint("192.0.2.1", l.machines)}
	n.machine, n.engine = networktest.NewSpace(l.t), networktest.NewSpace(l.t)
	l.IP(fmt.Sprintf("link add %s up master lan type veth peer name eth0 address 02:00:00:00:02:%02x netns %s", n.name, l.machines, n.machine.Pid()))
	n.machine.IP("link set eth0 up")
	if !isolated {
		n.machine.IP("addr add " + n.address + "/24 dev eth0")
	}
	n.network = kernel.NewNode(kernel.NodeConfig{
		Cluster: l.cluster, Node: n.name, Parent: "eth0", Machine: !isolated, Address: netip.MustParsePrefix(n.address + "/24"),
		Host: n.machine.Path(), Engine: n.engine.Path(),
	})
	n.config = host.Config{
		Network: n.network.Ingress(), Directory: filepath.Join(l.t.TempDir(), "ingress"), Edition: "first",
		Program: "/proc/self/exe", Arguments: []string{os.Args[0], "proxy"},
		Logger: slog.New(slog.NewTextHandler(l.t.Output(), nil)).With("node", n.name),
	}
	l.t.Cleanup(func() {
		n.stop()
		if log, _ := os.ReadFile(filepath.Join(n.config.Directory, "proxy.log")); l.t.Failed() {
			l.t.Logf("the log of %s's proxy:\n%s", n.name, log)
		}
		require.NoError(l.t, n.network.Remove(context.Background()))
	})
	n.launch()
	return n
}

// launch starts a launcher, in the order of the real one.
func (n *node) launch() {
	h := host.New(n.config)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	n.host, n.stop = h, func() { cancel(); running.Wait() }
	enabled, ports := h.Restore()
	require.NoError(n.t, n.connect(ctx, enabled, ports))
	running.Go(func() { h.Run(ctx, n.connect) })
}

// reboot leaves only the disk, and no launcher.
func (n *node) reboot() {
	n.stop()
	require.NoError(n.t, n.network.Remove(n.t.Context()))
	n.wanted.Ports = nil
}

func (n *node) connect(ctx context.Context, enabled bool, ports []network.Port) error {
	return n.change(ctx, func() { n.enabled, n.links = enabled, ports })
}

func (n *node) change(ctx context.Context, change func()) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	wanted := network.Node{Subnets: n.wanted.Subnets, Ports: slices.Clone(n.wanted.Ports), Ingress: n.enabled}
	for _, port := range n.links {
		if slices.ContainsFunc(wanted.Subnets, func(s network.Subnet) bool { return s.ID == port.Subnet }) {
			wanted.Ports = append(wanted.Ports, port)
		}
	}
	_, err := n.network.Apply(ctx, wanted)
	return err
}

// All subnets have the same prefix.
func inSubnet(number byte) netip.Addr { return netip.AddrFrom4([4]byte{172, 16, 0, number}) }

func (n *node) subnet(id string) {
	require.NoError(n.t, n.change(n.t.Context(), func() {
		n.wanted.Subnets = append(n.wanted.Subnets, network.Subnet{
			ID: id, Tenant: id, Key: uint32(len(n.wanted.Subnets) + 1), Prefix: netip.PrefixFrom(inSubnet(0), 24), Gateway: inSubnet(1),
		})
	}))
}

// instance answers with its name on the ports 8080 and 5432. It holds requests for /slow.
type instance struct {
	*networktest.Space
	routing.Backend
	arrived, release chan struct{}
}

func (n *node) instance(subnet string, number byte) *instance {
	id, address := fmt.Sprint(subnet, "-", number), inSubnet(number)
	i := &instance{Space: networktest.NewSpace(n.t), arrived: make(chan struct{}, 1), release: make(chan struct{})}
	i.Backend = routing.Backend{Instance: id, Name: id, Address: address}
	require.NoError(n.t, n.change(n.t.Context(), func() {
		n.wanted.Ports = append(n.wanted.Ports, network.Port{
			Instance: id, Subnet: subnet, Kind: network.Veth, MAC: cluster.HardwareAddress(address), Addresses: []netip.Addr{address},
		})
	}))
	n.engine.IP("link set " + network.EngineEnd(id) + " netns " + i.Pid() + " name eth0")
	i.IP("addr add " + address.String() + "/24 dev eth0")
	i.IP("link set eth0 up")
	for _, port := range []string{":8080", ":5432"} {
		serve(n.t, listenIn(i.Space, port), func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if r.URL.Path == "/slow" {
				i.arrived <- struct{}{}
				select {
				case <-i.release:
				case <-r.Context().Done():
				}
			}
			fmt.Fprint(w, id)
		})
	}
	return i
}

func listenIn(space *networktest.Space, address string) (listener net.Listener) {
	space.Do(func() (err error) {
		listener, err = net.Listen("tcp4", address)
		return err
	})
	return listener
}

func serve(t *testing.T, listener net.Listener, handler http.HandlerFunc) {
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
}

// site routes the host SUBNET.test to instances.
func site(subnet string, link byte, instances ...*instance) routing.Site {
	s := routing.Site{
		Tenant: subnet, Address: netip.PrefixFrom(inSubnet(link), 24), MaxRequests: 100, Backends: map[string][]routing.Backend{},
		Routes: []routing.Route{{Host: subnet + ".test", Service: subnet, Port: 8080, Plain: true}},
	}
	for _, i := range instances {
		s.Backends[subnet] = append(s.Backends[subnet], i.Backend)
	}
	return s
}

func enabled(sites ...routing.Site) routing.State {
	state := routing.State{Settings: routing.Settings{Enabled: true}, Sites: map[string]routing.Site{}}
	for _, s := range sites {
		state.Sites[s.Tenant] = s
	}
	return state
}

// wantAnswer makes one request, which must reach the instance.
func (n *node) wantAnswer(subnet string, from *instance) {
	n.t.Helper()
	if got := post(n.client(false), n.address, subnet+".test", "/"); got != from.Name {
		n.t.Fatalf("%s.test answers %q, want %q", subnet, got, from.Name)
	}
}

// hold makes a request that stays open at the instance. Its answer arrives on the channel.
func (n *node) hold(subnet string, at *instance) <-chan string {
	n.t.Helper()
	answer, client := make(chan string, 1), n.client(false)
	go func() { answer <- post(client, n.address, subnet+".test", "/slow") }()
	select {
	case <-at.arrived:
	case got := <-answer:
		n.t.Fatalf("the slow request got %q", got)
	}
	return answer
}

// proxies are the node's running ones.
func (n *node) proxies() (all []pidfd.ID) {
	files, _ := filepath.Glob(filepath.Join(n.config.Directory, "proxies", "*.json"))
	for _, file := range files {
		if record, err := statefile.ReadJSON[struct{ ID pidfd.ID }](file); err == nil && record.ID.Alive() {
			all = append(all, record.ID)
		}
	}
	return all
}

func (n *node) proxyNamespace() string {
	return netns.Path(network.IngressNamespace(n.cluster, n.name))
}

// leader is the controller's end of a stream.
type leader struct {
	t     *testing.T
	leave func()
	ended chan error

	mu      sync.Mutex
	updates *json.Encoder
	state   *routing.State
	version uint64
	status  routing.Status
}

func (n *node) leader() *leader {
	updates, toNode := io.Pipe()
	fromNode, statuses := io.Pipe()
	l := &leader{t: n.t, updates: json.NewEncoder(toNode), ended: make(chan error, 1)}
	var running sync.WaitGroup
	h, done := n.host, make(chan struct{})
	running.Go(func() {
		l.ended <- h.Serve(context.Background(), updates, statuses)
		updates.Close()
		statuses.Close()
		close(done)
	})
	running.Go(func() {
		for in := json.NewDecoder(fromNode); ; {
			var status routing.Status
			if in.Decode(&status) != nil {
				return
			}
			l.mu.Lock()
			l.status = status
			l.mu.Unlock()
		}
	})
	running.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
			}
			l.mu.Lock()
			_ = l.updates.Encode(routing.Update{Version: l.version}) // the stream may have ended
			l.mu.Unlock()
		}
	})
	l.leave = func() { toNode.Close(); running.Wait() }
	n.t.Cleanup(l.leave)
	return l
}

func (l *leader) send(state routing.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version++
	state.Version = l.version
	require.NoError(l.t, l.updates.Encode(state.Since(l.state)))
	l.state = &state
}

func (l *leader) await(what string, wanted func(routing.Status) bool) (status routing.Status) {
	l.t.Helper()
	require.Eventually(l.t, what, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		status = l.status
		return wanted(status)
	})
	return status
}

// apply waits until a state is confirmed.
func (l *leader) apply(state routing.State) routing.Status {
	l.t.Helper()
	l.send(state)
	return l.await("the confirmation", func(s routing.Status) bool { return s.Version == l.version })
}

// works waits until a state is confirmed without a problem.
func (l *leader) works(state routing.State) routing.Status {
	l.t.Helper()
	l.send(state)
	return l.await("the state to work", func(s routing.Status) bool { return s.Version == l.version && s.Problem == "" && len(s.Subnets) == 0 })
}
