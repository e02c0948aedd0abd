package guestd_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// port is the host's end of a link to the real server. Like a virtio-serial port, it outlives its
// sessions.
type port struct {
	input, output *os.File
}

func newPort(t *testing.T) *port {
	require.Command(t, "python3")
	cmd := vmtest.Python(context.Background(), "testdata/serve.py")
	cmd.Stderr = os.Stderr
	its, input, err := os.Pipe()
	require.NoError(t, err)
	output, itsOutput, err := os.Pipe()
	require.NoError(t, err)
	cmd.Stdin, cmd.Stdout = its, itsOutput
	require.NoError(t, errors.Join(cmd.Start(), its.Close(), itsOutput.Close()))
	t.Cleanup(func() { input.Close(); output.Close(); cmd.Wait() })
	return &port{input, output}
}

// plug is one connection to a port. It is cut after it has written a number of bytes.
type plug struct {
	*port
	left int
	done sync.RWMutex // held by reads
	cut  atomic.Bool
}

func (p *plug) Write(b []byte) (int, error) {
	n, err := p.input.Write(b[:min(len(b), p.left)])
	if p.left -= n; n < len(b) {
		err = io.ErrShortWrite
	}
	return n, err
}

func (p *plug) Read(b []byte) (int, error) {
	p.done.RLock()
	defer p.done.RUnlock()
	if p.cut.Load() {
		return 0, io.EOF
	}
	return p.output.Read(b)
}

func (p *plug) Close() error {
	defer p.cut.Store(true)
	return p.output.SetReadDeadline(time.Now())
}

func (p *port) connect(t *testing.T) *guestd.Session {
	s, err := guestd.Connect(t.Context(), &plug{port: p, left: math.MaxInt}, false)
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// relayed returns a client's session through a relay.
func relayed(t *testing.T, to *guestd.Session) *guestd.Session {
	ours, theirs := net.Pipe()
	go guestd.Relay(t.Context(), theirs, func(context.Context, bool) (*guestd.Session, error) { return to, nil })
	s, err := guestd.Connect(t.Context(), ours, false)
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func shell(operation, script string) guestd.Call {
	return guestd.Call{Operation: operation, Arguments: map[string]string{"script": script}}
}

// begin starts a call, and returns once it has printed a line.
func begin(ctx context.Context, t *testing.T, s *guestd.Session, c guestd.Call) (rest *bufio.Reader, ended <-chan error) {
	output, writer := io.Pipe()
	t.Cleanup(func() { output.Close() })
	c.Stdout = writer
	result := make(chan error, 1)
	go func() { result <- s.Do(ctx, c); writer.Close() }()
	rest = bufio.NewReader(output)
	_, err := rest.ReadString('\n')
	require.NoError(t, err)
	return rest, result
}

func TestOutcomes(t *testing.T) {
	s := relayed(t, newPort(t).connect(t))
	var sum int
	if err := s.Do(t.Context(), guestd.Call{Operation: "add", Arguments: map[string]int{"a": 1, "b": 2}, Result: &sum}); err != nil || sum != 3 {
		t.Errorf("a result: %d, %v", sum, err)
	}
	input := strings.NewReader("kept")
	for want, c := range map[string]guestd.Call{
		"&{3 }":                  shell("exec", "exit 3"),
		"&{138 USR1}":            shell("exec", "kill -USR1 $$"),
		"&{no[2J stale}":         {Operation: "refuse", Stdin: input},
		"&{KeyError: 'absent' }": {Operation: "absent"},
	} {
		if got := fmt.Sprint(reflect.ValueOf(s.Do(t.Context(), c)).Elem().Interface()); "&"+got != want {
			t.Errorf("%s: got %s, want %s", c.Operation, got, want)
		}
	}
	if input.Len() == 0 {
		t.Error("a refused call has consumed its input")
	}
}

// One call floods a reader that has stopped, and another never reads its endless input.
func TestStalledCallsDelayNoOther(t *testing.T) {
	direct := newPort(t).connect(t)
	s := relayed(t, direct)
	begin(t.Context(), t, s, shell("exec", "yes"))
	deaf := shell("exec", "echo; exec sleep 600")
	deaf.Stdin = rand.NewChaCha8([32]byte{})
	begin(t.Context(), t, s, deaf)

	data := make([]byte, 5<<20)
	rand.NewChaCha8([32]byte{1}).Read(data)
	for _, s := range []*guestd.Session{s, direct, relayed(t, direct)} {
		var out, errs bytes.Buffer
		c := shell("exec", "tee /dev/stderr")
		c.Stdin, c.Stdout, c.Stderr = bytes.NewReader(data), &out, &errs
		if err := s.Do(t.Context(), c); err != nil || !bytes.Equal(out.Bytes(), data) || !bytes.Equal(errs.Bytes(), data) {
			t.Errorf("%d and %d of %d bytes came back: %v", out.Len(), errs.Len(), len(data), err)
		}
	}
}

func TestOnlyAJobIgnoresItsChildren(t *testing.T) {
	s := newPort(t).connect(t)
	for operation, script := range map[string]string{
		"job":  "yes >&2 & head -c 2000000 /dev/zero",
		"exec": "{ sleep 0.1; head -c 2000000 /dev/zero; } &",
	} {
		var out bytes.Buffer
		c := shell(operation, script)
		c.Stdout = &out
		if err := s.Do(t.Context(), c); err != nil || out.Len() != 2000000 {
			t.Errorf("%s: %d bytes, %v", operation, out.Len(), err)
		}
	}
}

func TestLingeringCommandIsReported(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	input, hold := io.Pipe()
	defer hold.Close()
	c := shell("exec", "exec 3<&0; cat <&3 &")
	c.Stdin, c.Lingers = input, cancel
	if err := relayed(t, newPort(t).connect(t)).Do(ctx, c); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestJobKeepsTheOutputOfItsFilter(t *testing.T) {
	var out bytes.Buffer
	c := shell("job", `exec bash -c 'exec > >(sleep 0.05; cat); echo failed'`)
	c.Stdout = &out
	if err := newPort(t).connect(t).Do(t.Context(), c); err != nil || out.String() != "failed\n" {
		t.Errorf("%q, %v", &out, err)
	}
}

func TestGrace(t *testing.T) {
	s := relayed(t, newPort(t).connect(t))
	for script, tt := range map[string]struct {
		grace time.Duration
		want  string
	}{
		`sh -c 'trap "sleep 0.1; echo report; exit" TERM; echo $$ >&2; echo; while :; do sleep 0.1; done'; true`: {time.Hour, "report\n"},
		`trap '' TERM; echo $$ >&2; echo; exec sleep 600`:                                                        {10 * time.Millisecond, ""},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var said guest.Output
		c := shell("job", script)
		c.Stop, c.Stderr = func() []guestd.Step {
			return []guestd.Step{{Signal: syscall.SIGTERM, Wait: tt.grace}, {Signal: syscall.SIGKILL}}
		}, &said
		rest, ended := begin(ctx, t, s, c)
		cancel()
		if out, _ := io.ReadAll(rest); string(out) != tt.want || !errors.Is(<-ended, context.Canceled) {
			t.Errorf("%s: after SIGTERM it has printed %q", script, out)
		}
		var pid int
		_, err := fmt.Sscan(said.String(), &pid)
		require.NoError(t, err)
		require.Eventually(t, "the command has ended", func() bool { return vmtest.Gone(pid) })
	}
}

func TestKilledServerEndsTheCallsOfClients(t *testing.T) {
	s := relayed(t, newPort(t).connect(t))
	if err := s.Do(t.Context(), shell("exec", "kill -9 $PPID")); !errors.Is(err, guest.ErrLost) {
		t.Errorf("got %v", err)
	}
}

// A supervisor may be killed in the middle of a frame. The next session works, and no part of the
// broken frame reaches a process.
func TestSessionAfterACutFrame(t *testing.T) {
	p, random := newPort(t), rand.New(rand.NewPCG(1, 2))
	const greeting = 32<<10 + 8 + 17 + 16
	for round := range 40 {
		file := filepath.Join(t.TempDir(), "input")
		link := &plug{port: p, left: greeting + random.IntN(1+round*round*60)}
		s, err := guestd.Connect(t.Context(), link, false)
		require.NoError(t, err)
		c := shell("exec", "cat > "+file+"; yes")
		c.Stdin = strings.NewReader(strings.Repeat("x", 1<<20))
		if err := s.Do(t.Context(), c); !errors.Is(err, guest.ErrLost) {
			t.Fatalf("round %d: %v", round, err)
		}
		require.Eventually(t, "the link is closed", link.cut.Load)
		link.done.Lock()
		require.NoError(t, p.output.SetReadDeadline(time.Time{}))
		link.done.Unlock()
		defer func() {
			if text, _ := os.ReadFile(file); bytes.Contains(text, []byte{0}) {
				t.Errorf("round %d: the process has read padding", round)
			}
		}()
	}
	require.NoError(t, p.connect(t).Do(t.Context(), shell("exec", "true")))
}
