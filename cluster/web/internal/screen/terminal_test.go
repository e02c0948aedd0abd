package screen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
)

var (
	ann      = Key{Session: "ann", Tenant: "blue", Instance: "web"}
	standard = cluster.TerminalSize{Width: 80, Height: 24}
)

func echo(_ context.Context, tty TTY) (int, error) {
	_, err := io.Copy(tty.Output, tty.Input)
	return 0, err
}

func open(t *testing.T, ts *Terminals, key Key, program Program) *Terminal {
	t.Helper()
	terminal, err := ts.Open(t.Context(), key, "", standard, program)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(terminal.End)
	return terminal
}

// held opens a terminal whose program's side the test holds.
func held(t *testing.T) (*Terminal, TTY) {
	ttys := make(chan TTY)
	terminal := open(t, new(Terminals), ann, func(ctx context.Context, tty TTY) (int, error) {
		ttys <- tty
		<-ctx.Done()
		return 0, nil
	})
	return terminal, <-ttys
}

func text(t *Terminal) string {
	var lines []string
	for _, line := range t.Snapshot().Lines {
		lines = append(lines, plain(line.HTML))
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}

func TestInput(t *testing.T) {
	for name, c := range map[string]struct {
		modes  string
		inputs []Input
		want   string
	}{
		"once each":        {"", []Input{{"p", 1, "a", false}, {"p", 1, "a", false}, {"q", 1, "b", false}, {"p", 2, "c", false}, {"p", 1, "a", false}}, "abc"},
		"normal keys":      {"", []Input{{"p", 1, "\x1b[A", false}}, "\x1b[A"},
		"application keys": {"\x1b[?1h", []Input{{"p", 1, "\x1b[A\x1b[1;5A\x1b[F", false}}, "\x1bOA\x1b[1;5A\x1bOF"},
		"paste":            {"", []Input{{"p", 1, "a\r\nb\n\t\x03", true}}, "a\rb\r\t"},
		"bracketed paste":  {"\x1b[?2004h", []Input{{"p", 1, "a\x1b[201~b\x1b[2\x1b[201~01~\u009b201~", true}}, "\x1b[200~ab[201~201~\x1b[201~"},
		"answers":          {"\x1b[6n", nil, "\x1b[1;1R"},
	} {
		synctest.Test(t, func(t *testing.T) {
			terminal, tty := held(t)
			fmt.Fprint(tty.Output, c.modes)
			synctest.Wait()
			for _, in := range c.inputs {
				if err := terminal.Type(in); err != nil {
					t.Fatal(err)
				}
			}
			got := make([]byte, 100)
			if n, _ := tty.Input.Read(got); string(got[:n]) != c.want {
				t.Errorf("%s: got %q, want %q", name, got[:n], c.want)
			}
		})
	}
}

func TestUnreadInputIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		terminal, tty := held(t)
		fmt.Fprint(tty.Output, strings.Repeat("\x1b[c", 10000))
		time.Sleep(time.Second)
		next := Input{"p", 2, "y", false}
		if err := terminal.Type(Input{"p", 1, strings.Repeat("x", MaxInput), true}); err != nil {
			t.Fatalf("after unread answers: %v", err)
		}
		if err := terminal.Type(next); !errors.Is(err, ErrBusy) {
			t.Fatalf("after an unread paste: %v", err)
		}
		got := make([]byte, 2*MaxInput)
		_, _ = tty.Input.Read(got)
		if err := terminal.Type(next); err != nil {
			t.Fatal(err)
		}
		if n, _ := tty.Input.Read(got); string(got[:n]) != "y" {
			t.Errorf("the repeated input arrived as %q", got[:n])
		}
	})
}

func TestFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		terminal, tty := held(t)
		fmt.Fprint(tty.Output, "\x1b[?25l"+strings.Repeat("old\r\n", 23))
		synctest.Wait()
		frames := make(chan Frame, 1000)
		go terminal.Watch(t.Context(), func(f Frame) error { frames <- f; return nil })
		<-frames
		time.Sleep(time.Second)

		fmt.Fprint(tty.Output, "a\r\nb")
		synctest.Wait() // no time passes
		if len(frames) != 1 {
			t.Fatalf("%d frames at once after a quiet time", len(frames))
		}
		if diff := cmp.Diff(Frame{Settled: 1, End: 25, Lines: []Line{{23, "a"}, {24, "b"}}}, <-frames); diff != "" {
			t.Errorf("after scrolling (-want +got):\n%s", diff)
		}
		for i := range 1000 {
			fmt.Fprint(tty.Output, "\r", i)
			time.Sleep(time.Millisecond)
		}
		if n := len(frames); n < 29 || n > 30 {
			t.Errorf("%d frames in a second", n)
		}
	})
}

// Time is fake here, so work costs only the least that is charged for each byte.
func TestFloodIsSlowedAndInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := new(Terminals)
		ts.Budget.account("blue")(maxCost) // uses up the burst
		var written atomic.Int64
		// All of this is in socket buffers: Ctrl-C does not stop it.
		piece, pieces := strings.Repeat("\x00", 32<<10), 1000
		flooded := open(t, ts, ann, func(ctx context.Context, tty TTY) (int, error) {
			for range pieces {
				fmt.Fprint(tty.Output, piece)
				written.Add(int64(len(piece)))
			}
			fmt.Fprint(tty.Output, "$")
			return echo(ctx, tty)
		})
		time.Sleep(100 * time.Millisecond)
		if n := written.Load(); n > 2<<20 {
			t.Errorf("%d bytes were taken in 100 ms", n)
		}

		other := open(t, ts, Key{"bob", "green", "web"}, echo)
		_ = other.Type(Input{"p", 1, "x", false})
		synctest.Wait()
		if got := text(other); got != "x" {
			t.Errorf("another tenant's echo was delayed: %q", got)
		}

		_ = flooded.Type(Input{"p", 1, "\x03", false})
		time.Sleep(1500 * time.Millisecond) // emulating all takes 4 s
		if got := text(flooded); got != "$" {
			t.Errorf("no prompt after Ctrl-C, and %d bytes taken", written.Load())
		}
		time.Sleep(time.Second)
		_ = flooded.Type(Input{"p", 2, "a" + piece + piece + "b", false})
		time.Sleep(time.Second)
		if got := text(flooded); got != "$ab" {
			t.Errorf("later output was skipped as well: %q", got)
		}
	})
}

func TestBusyTenantsShareHalfACore(t *testing.T) {
	for tenants, want := range map[int]time.Duration{1: 2 * time.Second, 20: 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var budget Budget
			var used atomic.Int64
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			for i := range 2 * tenants { // two terminals each
				go func() {
					for pay := budget.account(strconv.Itoa(i / 2)); sleep(ctx, pay(5*time.Millisecond)) == nil; {
						used.Add(int64(5 * time.Millisecond))
					}
				}()
			}
			time.Sleep(2 * time.Second)
			used.Store(0)
			time.Sleep(10 * time.Second)
			if got := time.Duration(used.Load()); (got - want).Abs() > want/10 {
				t.Errorf("%d tenants used %s in 10 s, want %s", tenants, got, want)
			}
		})
	}
}

func TestExitKeepsTheLastOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		terminal := open(t, new(Terminals), ann, func(_ context.Context, tty TTY) (int, error) {
			fmt.Fprint(tty.Output, strings.Repeat("\r", 10000)+"bye")
			return 3, nil
		})
		if err := terminal.Watch(t.Context(), func(Frame) error { return nil }); err != nil {
			t.Fatal(err)
		}
		if got := terminal.Status(); got != (Status{Ended: true, ExitCode: 3}) || text(terminal) != "bye" {
			t.Errorf("status %+v, screen %q", got, text(terminal))
		}
		if err := terminal.Type(Input{"p", 1, "x", false}); !errors.Is(err, ErrEnded) {
			t.Errorf("typing: %v", err)
		}
	})
}

func TestUnwatchedTerminalEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := new(Terminals)
		terminal := open(t, ts, ann, echo)
		ctx, cancel := context.WithTimeout(t.Context(), 2*IdleTime)
		defer cancel()
		_ = terminal.Watch(ctx, func(Frame) error { return nil })
		time.Sleep(IdleTime - time.Second)
		if again := open(t, ts, ann, echo); again != terminal {
			t.Fatal("the terminal did not wait for a viewer")
		}
		time.Sleep(2 * time.Second)
		if ts.Find(ann) != nil || terminal.Status().Err != ErrClosed {
			t.Errorf("after the idle time: %+v", terminal.Status())
		}
	})
}

func TestLimits(t *testing.T) {
	for most, key := range map[int]func(i string) Key{
		MaxPerSession: func(i string) Key { return Key{"ann", i, i} },
		MaxPerTenant:  func(i string) Key { return Key{i, "blue", i} },
		MaxTerminals:  func(i string) Key { return Key{i, i, i} },
	} {
		ts := &Terminals{open: map[Key]*Terminal{}}
		for i := range most {
			ts.open[key(strconv.Itoa(i))] = &Terminal{done: make(chan struct{})}
		}
		if _, err := ts.Open(t.Context(), key("new"), "", standard, echo); err == nil || !strings.Contains(err.Error(), strconv.Itoa(most)) {
			t.Fatalf("beyond %d: %v", most, err)
		}
		close(ts.Find(key("0")).done)
		terminal, err := ts.Open(t.Context(), key("new"), "", standard, echo)
		if err != nil {
			t.Fatalf("after one of %d has ended: %v", most, err)
		}
		terminal.End()
	}
}
