package ssntp_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// idleLimits are patient. All clients are one process here, and where others want the processors,
// too, it is late with its signs of life: that is silence, and no fault of the server.
var idleLimits = ssntp.Limits{Silence: time.Minute, Handshake: time.Minute}

// TestIdleConnections connects many clients, each with its own certificate. They must stay
// connected while idle, be reachable afterwards, and leave nothing at the server when they go.
func TestIdleConnections(t *testing.T) {
	require.Slow(t)
	const connections = 10_000
	const memory = 40 // KiB that a connection may cost the server
	dir := idleAuthority(t)
	server := startIdle(t, "ssntp server", dir)
	address, empty := server.line(t), resident(t, server)
	clients := startIdle(t, "ssntp clients", dir, address, strconv.Itoa(connections))
	began := time.Now()
	clients.line(t)
	t.Logf("%d have connected after %v", connections, time.Since(began))

	time.Sleep(4 * 2 * time.Second) // heartbeats
	server.ask(t, "collect")
	each := (resident(t, server) - empty) / connections
	t.Logf("each costs the server %d KiB", each)
	if each > memory {
		t.Errorf("a connection costs the server %d KiB, want at most %d", each, memory)
	}
	if heard := server.ask(t, "reach"); heard != strconv.Itoa(connections) {
		t.Errorf("%s of %d clients were reached and heard", heard, connections)
	}
	if lost := clients.ask(t, "lost"); lost != "0" {
		t.Errorf("%s of %d connections were lost", lost, connections)
	}
	clients.stop()
	if left := server.ask(t, "left"); left != "nothing" {
		t.Errorf("all clients have gone, and the server keeps %s", left)
	}
}

// idleRole in the environment makes a process of the test binary one side of many connections: a
// process may have 20,000 files open, and what the clients cost must not count as the server's.
const idleRole = "SSNTP_IDLE_ROLE"

// idleProcess is such a process. It writes a line when it is ready, then one for each that it
// reads.
type idleProcess struct {
	pid  int
	in   io.Writer
	out  *bufio.Reader
	stop func() // once
}

// idleAuthority makes a directory with an authority for both sides.
func idleAuthority(tb testing.TB) string {
	tb.Helper()
	dir := tb.TempDir()
	authority, err := certs.NewAuthority("test authority", 0)
	if err == nil {
		err = authority.Save(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key"))
	}
	if err != nil {
		tb.Fatal(err)
	}
	return dir
}

// startIdle starts a process in a role, which ends with the test.
func startIdle(tb testing.TB, role, dir string, args ...string) *idleProcess {
	tb.Helper()
	command := exec.Command(os.Args[0], append([]string{dir}, args...)...)
	command.Env = append(os.Environ(), idleRole+"="+role)
	command.Stderr = os.Stderr
	// when the test is killed
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := command.StdinPipe()
	if err != nil {
		tb.Fatal(err)
	}
	out, err := command.StdoutPipe()
	if err != nil {
		tb.Fatal(err)
	}
	if err := command.Start(); err != nil {
		tb.Fatal(err)
	}
	p := &idleProcess{pid: command.Process.Pid, in: in, out: bufio.NewReader(out)}
	p.stop = sync.OnceFunc(func() {
		in.Close()
		if err := command.Wait(); err != nil {
			tb.Errorf("%s: %v", role, err)
		}
	})
	tb.Cleanup(p.stop)
	return p
}

func (p *idleProcess) line(tb testing.TB) string {
	tb.Helper()
	text, err := p.out.ReadString('\n')
	if err != nil {
		tb.Fatalf("the other process has ended: %v", err)
	}
	return strings.TrimSpace(text)
}

func (p *idleProcess) ask(tb testing.TB, question string) (answer string) {
	tb.Helper()
	if _, err := fmt.Fprintln(p.in, question); err != nil {
		tb.Fatal(err)
	}
	return p.line(tb)
}

// resident is the resident set of a process in KiB.
func resident(tb testing.TB, p *idleProcess) int {
	tb.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid))
	if err != nil {
		tb.Fatal(err)
	}
	_, rest, _ := bytes.Cut(status, []byte("VmRSS:"))
	size, _, _ := strings.Cut(strings.TrimSpace(string(rest)), " ")
	n, err := strconv.Atoi(size)
	if err != nil {
		tb.Fatal(err)
	}
	return n
}

// runIdleRole is the life of a process that startIdle has started: until its standard input ends.
func runIdleRole(role string, args []string) error {
	authority, err := certs.LoadAuthority(filepath.Join(args[0], "ca.pem"), filepath.Join(args[0], "ca.key"))
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	var ready string
	answer := func(string) string { return "" }
	switch role {
	case "tls server":
		ready, err = bareServer(authority)
	case "tls clients":
		ready, err = bareClients(ctx, &running, authority, args[1], args[2])
	case "ssntp server":
		ready, answer, err = idleServer(ctx, &running, authority, args[0])
	case "ssntp clients":
		ready, answer, err = idleClients(ctx, &running, authority, args[1], args[2])
	}
	if err != nil {
		return err
	}
	fmt.Println(ready)
	questions := bufio.NewScanner(os.Stdin)
	for questions.Scan() {
		fmt.Println(answer(questions.Text()))
	}
	return questions.Err()
}

// idleOwner is the server's.
type idleOwner struct{ heard chan ssntp.ID }

func (o idleOwner) Connected(context.Context, ssntp.Identity)           {}
func (o idleOwner) Disconnected(context.Context, ssntp.Identity, error) {}
func (o idleOwner) Receive(ctx context.Context, f ssntp.Frame) {
	if f.Operand != ssntp.Place { // a refusal of what went to a client that has gone
		return
	}
	select {
	case o.heard <- f.Source:
	case <-ctx.Done():
	}
}

func idleServer(ctx context.Context, running *sync.WaitGroup, authority *certs.Authority, dir string) (address string, answer func(string) string, err error) {
	own, err := authority.Issue(certs.Node(ssntp.NewID(), ssntp.RoleScheduler, "127.0.0.1"))
	if err != nil {
		return "", nil, err
	}
	certFile, keyFile := filepath.Join(dir, "server.pem"), filepath.Join(dir, "server.key")
	if err := own.Save(certFile, keyFile); err != nil {
		return "", nil, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	owner := idleOwner{make(chan ssntp.ID)}
	server, err := ssntp.NewServer(ssntp.ServerConfig{
		Certificate: certs.Source(certFile, keyFile, nil), // as daemons do
		Roots:       authority.Pool(), Owner: owner, Limits: idleLimits,
	})
	if err != nil {
		return "", nil, err
	}
	running.Go(func() {
		if err := server.Run(ctx, listener); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	})
	before, clients := spentNow(), 0
	return listener.Addr().String(), func(question string) string {
		switch question {
		case "collect":
			// what the handshakes have left, as the runtime does by itself after minutes
			debug.FreeOSMemory()
		case "reach":
			clients = reachAll(server, owner.heard)
			return strconv.Itoa(clients)
		case "left":
			return before.left(clients)
		}
		return ""
	}, nil
}

// patience is for what takes a moment on an idle machine.
const patience = 5 * time.Minute

// reachAll sends a frame to every client, and counts those that answer.
func reachAll(server *ssntp.Server, heard <-chan ssntp.ID) int {
	go func() {
		for _, peer := range server.Peers() {
			if err := server.Send(ssntp.Frame{Operand: ssntp.Placed, Destination: peer.ID}); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		}
	}()
	limit := time.After(patience)
	answered := make(map[ssntp.ID]bool)
	for range server.Peers() {
		select {
		case id := <-heard:
			answered[id] = true
		case <-limit:
			return len(answered)
		}
	}
	return len(answered)
}

// spent is what a server has of the process.
type spent struct {
	goroutines, files int
	heap              uint64
}

func spentNow() spent {
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	files, _ := os.ReadDir("/proc/self/fd")
	return spent{runtime.NumGoroutine(), len(files), memory.HeapAlloc}
}

// fewOwn is how many goroutines and files the server may have of its own since.
const fewOwn = 10

// left waits until nothing is left of what so many clients have brought. The runtime keeps what it
// knew of each goroutine for the next ones, half a KiB, and maps stay as large as they were.
func (s spent) left(clients int) string {
	now := spentNow()
	for limit := time.Now().Add(patience); time.Now().Before(limit); now = spentNow() {
		if now.goroutines <= s.goroutines+fewOwn && now.files <= s.files+fewOwn && now.heap <= s.heap+uint64(clients)*2<<10 {
			return "nothing"
		}
		time.Sleep(50 * time.Millisecond)
	}
	return fmt.Sprintf("%+v, before them %+v", now, s)
}

// idleClient answers what it is sent.
type idleClient struct {
	*ssntp.Client
	connected func()
	lost      *atomic.Int64
}

func (c *idleClient) Connected(context.Context, ssntp.Identity, bool) { c.connected() }
func (c *idleClient) Disconnected(_ context.Context, reason error) {
	if c.lost.Add(1) < 10 {
		fmt.Fprintln(os.Stderr, reason)
	}
}
func (c *idleClient) Receive(ctx context.Context, _ ssntp.Frame) {
	if err := c.Send(ctx, ssntp.Frame{Operand: ssntp.Place}); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// handshakesAtOnce is how many clients of a process dial at a time.
const handshakesAtOnce = 64

// idleClients returns when all are connected.
func idleClients(ctx context.Context, running *sync.WaitGroup, authority *certs.Authority, address, number string) (ready string, answer func(string) string, err error) {
	n, err := strconv.Atoi(number)
	if err != nil {
		return "", nil, err
	}
	var lost atomic.Int64
	roots := authority.Pool()
	dialling := make(chan struct{}, handshakesAtOnce)
	for range n {
		pair, err := authority.Issue(certs.Node(ssntp.NewID(), ssntp.RoleController))
		if err != nil {
			return "", nil, err
		}
		dialling <- struct{}{}
		handler := &idleClient{connected: sync.OnceFunc(func() { <-dialling }), lost: &lost}
		handler.Client, err = ssntp.NewClient(ssntp.ClientConfig{
			Addresses: []string{address}, Certificate: func() (*tls.Certificate, error) { return pair.TLS(), nil },
			Roots: roots, Handler: handler, Limits: idleLimits,
		})
		if err != nil {
			return "", nil, err
		}
		running.Go(func() {
			if err := handler.Run(ctx); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
		})
	}
	for range handshakesAtOnce { // the last ones
		dialling <- struct{}{}
	}
	return "connected", func(string) string { return strconv.FormatInt(lost.Load(), 10) }, nil
}
