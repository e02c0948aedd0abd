package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/internal/pidfd"
	"github.com/ciaocloud/ciao/internal/require"
)

const logs = "bin/test-logs"

// A runner runs jobs, and reports the results of their units.
type runner struct {
	*options
	history *history // nil without -resume

	mu     sync.Mutex
	out    io.Writer
	passed int
	failed []string
}

// command returns the command of a job. Only tests run as root, so go's caches stay the caller's.
// The Makefile defines the prefixes for that, $SUDO and $ROOT_HOME, which are empty for root.
func (r *runner) command(ctx context.Context, j job) *exec.Cmd {
	first, sudo, rootHome, prefix := j[0], os.Getenv("SUDO"), os.Getenv("ROOT_HOME"), ""
	tier, needs, pattern := r.tier, "all", "^("+strings.Join(first.tests, "|")+")$"
	if first.batched { // the tests of other units skip themselves
		tier, needs, pattern = min(tier, require.TierPush), "root,docker,qemu,commands", r.options.run.String()
		if r.tier >= require.TierSlow {
			needs += ",reflinks,nginx,registry"
		}
		needs = cmp.Or(os.Getenv(require.Variable), needs)
	}
	timeout := map[require.Tier]string{require.TierSlow: "1h", require.TierRelease: "4h"}[r.tier]
	env := []string{require.TierVariable + "=" + tier.String(), require.Variable + "=" + needs}
	args := []string{"go", "test", "-json", "-vet=off", "-tags=browser", "-count=1", "-shuffle=on", "-p=6", "-parallel=4",
		"-toolexec=env GOGC=400 GOMEMLIMIT=1GiB", "-timeout=" + cmp.Or(timeout, "20m"), "-run=" + pattern}
	if first.directory != "" {
		args = slices.Insert(args, 2, "-C", first.directory)
	}
	switch first.kind {
	case kindRace:
		// Without GORACE, each program that a test starts would sleep for a second at its end.
		env = append(env, "CGO_ENABLED=1", "GORACE=atexit_sleep_ms=0")
		args = append(args, "-race", "-short", "-p=4")
		fallthrough
	case kindPackage:
		prefix = sudo + " bin/testmachine --caller"
		if sudo != "" {
			// setpriv itself cannot enter go's private directory: root's capabilities return only
			// with the next exec, which is that of env in rootHome.
			args = append(args, "-exec=setpriv --reuid=0 --regid=0 --clear-groups --inh-caps=-all "+rootHome)
		}
	case kindMachine:
		args = append(args, "-exec="+strings.TrimSpace(sudo+" "+rootHome))
	case kindGuest:
		if sudo == "" && !r.asRoot && strings.HasPrefix(first.name, "ccloudvm/") {
			script, _ := filepath.Abs("internal/tree/as-user") // without a working directory, go fails anyway
			args = append(args, `-exec="`+script+`"`)
		}
	}
	for _, u := range j {
		args = append(args, u.path)
	}
	command := exec.CommandContext(ctx, "sh", append([]string{"-c", "exec " + prefix + ` "$@"`, "sh"}, args...)...)
	command.Env = append(append(os.Environ(), "MAKEFLAGS="), env...)
	// go test forwards no signal, so its process group gets it. sudo must stay in the terminal's
	// group to ask for a password; Ctrl-C reaches it there.
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: sudo == ""}
	command.Cancel = func() error {
		if sudo == "" {
			return syscall.Kill(-command.Process.Pid, syscall.SIGTERM)
		}
		return command.Process.Signal(syscall.SIGTERM)
	}
	command.WaitDelay = time.Minute
	return command
}

func (r *runner) run(ctx context.Context, j job) {
	output, input := io.Pipe()
	command := r.command(ctx, j)
	command.Stdout, command.Stderr = input, input
	go func() { input.CloseWithError(runMarked(command)) }()
	r.collect(ctx, j, output)
}

// runMarked runs a command, and kills its remaining processes if it fails. A test that is
// interrupted or times out runs no clean-up, and a signal to its process group misses its guests.
func runMarked(command *exec.Cmd) error {
	mark := "CIAO_TEST_JOB=" + rand.Text()
	command.Env = append(command.Environ(), mark)
	err := command.Run()
	if err == nil {
		return nil
	}
	for range 5 { // a supervisor may start another process meanwhile
		for _, p := range pidfd.Marked(mark) {
			_ = p.Signal(syscall.SIGKILL) // it may have ended
		}
	}
	return err
}

// An event is a line of go test -json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// collect reports each unit as soon as it ends. A unit without a result has failed.
func (r *runner) collect(ctx context.Context, j job, output io.Reader) {
	events, lines, other := map[string][]event{}, bufio.NewReader(output), ""
	pending := slices.Clone(j)
	var err error
	for err == nil {
		var line []byte
		var e event
		if line, err = lines.ReadBytes('\n'); json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)}
		}
		i := slices.IndexFunc(pending, func(u *unit) bool { return u.path == e.Package })
		if i < 0 { // from the compiler or the test machine
			other += e.Output
			continue
		}
		events[e.Package] = append(events[e.Package], e)
		if e.Test == "" && (e.Action == "pass" || e.Action == "fail" && ctx.Err() == nil) {
			r.report(pending[i], events[e.Package], other)
			pending = slices.Delete(pending, i, i+1)
		}
	}
	for _, u := range pending {
		if ctx.Err() == nil {
			r.report(u, events[u.path], fmt.Sprintf("%sgo test ended without a result: %v\n", other, err))
		}
	}
}

// report prints and records the result of a unit, and saves its whole output.
func (r *runner) report(u *unit, events []event, other string) {
	var log, failures, notes strings.Builder
	results, lastLine := map[string]event{}, map[string]string{}
	for _, e := range events {
		if e.Action == "pass" || e.Action == "fail" || e.Action == "skip" {
			results[e.Test] = e
		}
	}
	for _, e := range events {
		log.WriteString(e.Output)
		line := strings.TrimSpace(e.Output)
		if result := results[e.Test].Action; result != "pass" && result != "skip" && !strings.HasPrefix(line, "=== ") {
			failures.WriteString(e.Output)
		}
		if top, _, _ := strings.Cut(e.Test, "/"); e.Action == "skip" && slices.Contains(u.tests, top) {
			if !strings.Contains(lastLine[e.Test], require.NotApplicableMark) {
				fmt.Fprintf(&notes, "     skipped %s: %s\n", e.Test, lastLine[e.Test])
			}
		} else if !strings.HasPrefix(line, "--- ") {
			lastLine[e.Test] = line
		}
	}
	passed, seconds := results[""].Action == "pass", results[""].Elapsed
	if i := slices.IndexFunc(u.tests, func(name string) bool { return results[name].Action == "" }); passed && i >= 0 {
		passed, other = false, other+u.tests[i]+" did not run\n"
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	file := filepath.Join(logs, u.fileName()+".log")
	if err := errors.Join(os.MkdirAll(logs, 0o755), os.WriteFile(file, []byte(other+log.String()), 0o644), r.history.save(u, passed, seconds)); err != nil {
		fmt.Fprintf(&notes, "     cannot save the result: %v\n", err)
	}
	if passed {
		r.passed++
		fmt.Fprintf(r.out, "ok   %6.1f s  %s\n%s", seconds, u.name, &notes)
	} else {
		r.failed = append(r.failed, u.name)
		fmt.Fprintf(r.out, "%s%sFAIL %6.1f s  %s (%s)\n%s", other, &failures, seconds, u.name, file, &notes)
	}
}
