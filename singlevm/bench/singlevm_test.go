package bench

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// BenchmarkSinglevm times setup, verify and cleanup, with programs and images present.
func BenchmarkSinglevm(b *testing.B) {
	m := newMachine(b)
	var took medians
	for b.Loop() {
		for _, verb := range []string{"setup", "verify", "cleanup"} {
			took.add(verb+"-s", m.singlevm(verb).Seconds())
		}
	}
	took.report(b)
}

// BenchmarkChange times what a developer waits for after one line has changed: `make build` and
// then the three. Most of the controller depends on state, and little depends on the use cases.
func BenchmarkChange(b *testing.B) {
	b.Run("usecase", func(b *testing.B) { benchmarkChange(b, "cluster/controller/usecase/controller.go") })
	b.Run("state", func(b *testing.B) { benchmarkChange(b, "cluster/controller/state/schema.go") })
}

func benchmarkChange(b *testing.B, file string) {
	m := newMachine(b)
	changed := newChange(b, filepath.Join(m.root, file))
	m.run("make", "build")
	b.Cleanup(func() { m.run("make", "build") })
	var took medians
	round := 0
	for b.Loop() {
		round++
		before := childrenCPU(b)
		// As an argument of make, GOFLAGS would replace the flags with which the cache was filled.
		build := m.run("env", "GOFLAGS=-overlay="+changed.write(round), "make", "build").Seconds()
		took.add("build-cpu-s", (childrenCPU(b) - before).Seconds())
		three := m.singlevm("setup") + m.singlevm("verify") + m.singlevm("cleanup")
		took.add("build-s", build)
		took.add("build+three-s", build+three.Seconds())
		took.add("times-three", (build+three.Seconds())/three.Seconds())
	}
	took.report(b)
}

// childrenCPU returns the CPU time of all commands that have ended.
func childrenCPU(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_CHILDREN, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// change is a source file with one line more, which the compiler sees in place of the
// true one (go build -overlay).
type change struct {
	b             *testing.B
	source, other string
	overlay       string
	text          []byte
}

func newChange(b *testing.B, source string) *change {
	b.Helper()
	c := &change{b: b, source: source}
	c.other, c.overlay = filepath.Join(b.TempDir(), "changed.go"), filepath.Join(b.TempDir(), "overlay.json")
	var err error
	if c.text, err = os.ReadFile(c.source); err != nil {
		b.Fatal(err)
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {c.source: c.other}})
	if err == nil {
		err = os.WriteFile(c.overlay, overlay, 0o600)
	}
	if err != nil {
		b.Fatal(err)
	}
	return c
}

// write makes a line that was never compiled before, and returns the overlay.
func (c *change) write(round int) string {
	c.b.Helper()
	line := fmt.Sprintf("\nfunc Benchmarked() string { return %q }\n", fmt.Sprint(os.Getpid(), round))
	if err := os.WriteFile(c.other, append(c.text[:len(c.text):len(c.text)], line...), 0o600); err != nil {
		c.b.Fatal(err)
	}
	return c.overlay
}
