package drivertest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// execute: a command has its input, its two outputs and its exit code, on a terminal, too; an
// instance that does not run executes none.
func execute(s *suite) {
	executor, ok := s.Driver.(driver.Executor)
	s.needs(s.Shell && ok, "a shell for commands in its instances")
	instance := s.instance()
	s.create(instance)
	_, err := executor.Exec(s.ctx, instance.ID, execution("true"))
	s.refused("execute before the start", err, cluster.ErrConflict)
	s.start(instance)

	var out, errs bytes.Buffer
	e := execution("cat; echo bad >/dev/stderr; exit 7")
	e.Stdin, e.Stdout, e.Stderr = strings.NewReader("given\n"), &out, &errs
	code, err := executor.Exec(s.ctx, instance.ID, e)
	if err != nil || code != 7 || out.String() != "given\n" || errs.String() != "bad\n" {
		s.Errorf("executed: code %d, output %q, errors %q, %v", code, out.String(), errs.String(), err)
	}

	out.Reset()
	// which closes its input long before that ends
	e = execution("head -c 3; exec <&-; sleep 0.1; echo end; exit 5")
	e.Stdin, e.Stdout = strings.NewReader(strings.Repeat("much", 1<<20)), &out
	if code, err = executor.Exec(s.ctx, instance.ID, e); err != nil || code != 5 || out.String() != "mucend\n" {
		s.Errorf("a command that closed its input: code %d, output %q, %v", code, out.String(), err)
	}

	out.Reset()
	e = execution(`echo "$A|$PWD|${PATH:+path}"`)
	e.Stdout, e.Directory, e.Environment = &out, "/etc", []string{"A=1, $B=2"}
	if code, err = executor.Exec(s.ctx, instance.ID, e); err != nil || code != 0 || out.String() != "1, $B=2|/etc|path\n" {
		s.Errorf("with a directory and a variable: code %d, output %q, %v", code, out.String(), err)
	}
	out.Reset()
	e = execution("id -u; id -g")
	e.Stdout, e.User = &out, "123:45"
	if _, err = executor.Exec(s.ctx, instance.ID, e); instance.Kind != cluster.KindContainer {
		s.refused("execute as another user", err, cluster.ErrInvalid)
	} else if err != nil || out.String() != "123\n45\n" {
		s.Errorf("as another user: output %q, %v", out.String(), err)
	}

	for command, want := range map[string]int{"no-such-command": 127, "/no/such/command": 127, "/etc": 126} {
		out.Reset()
		errs.Reset()
		for _, input := range []io.Reader{nil, strings.NewReader("")} {
			code, err = executor.Exec(s.ctx, instance.ID, driver.Execution{Command: []string{command}, Stdin: input, Stdout: &out, Stderr: &errs})
			if err != nil || code != want || out.Len() > 0 || errs.Len() == 0 {
				s.Errorf("%s: code %d, want %d, output %q, errors %q, %v", command, code, want, out.String(), errs.String(), err)
			}
		}
	}

	out.Reset()
	e = execution("tty && exit 3")
	e.TTY, e.Stdout, e.Size = true, &out, cluster.TerminalSize{Width: 100, Height: 30}
	code, err = executor.Exec(s.ctx, instance.ID, e)
	if err != nil || code != 3 || !strings.HasPrefix(out.String(), "/dev/") {
		s.Errorf("on a terminal: code %d, output %q, %v", code, out.String(), err)
	}

	// A background child keeps the output open, and survives the command.
	for _, tty := range []bool{false, true} {
		out.Reset()
		e = execution("trap '' HUP; sleep 600 & echo $!; exit 4")
		e.TTY, e.Stdout = tty, &out
		if code, err = executor.Exec(s.ctx, instance.ID, e); err != nil || code != 4 {
			s.Errorf("with a background child, on a terminal: %t: code %d, %v", tty, code, err)
		}
		if code, err = executor.Exec(s.ctx, instance.ID, execution("kill "+strings.TrimSpace(out.String()))); err != nil || code != 0 {
			s.Errorf("the background child %q is gone, on a terminal: %t: code %d, %v", out.String(), tty, code, err)
		}
	}

	_, err = executor.Exec(s.ctx, "99999999-9999-4999-8999-999999999999", execution("true"))
	s.refused("execute in an unknown instance", err, cluster.ErrNotFound)
}

// executionLeft: a command that its caller leaves ends, on a terminal and without, also one that
// does not look at its input or at whether it can write; others and the instance itself go on.
func executionLeft(s *suite) {
	executor, ok := s.Driver.(driver.Executor)
	s.needs(s.Shell && ok, "a shell for commands in its instances")
	instance := s.instance()
	s.run(instance)
	const silent, talking = "echo begun; exec sleep 98765%d", "trap '' PIPE; while :; do echo begun; done # sleep 98765%d"
	for i, command := range []string{silent, silent, talking, talking} {
		tty := i%2 == 1
		ctx, leave := context.WithCancel(s.ctx)
		begun := &signalled{text: "begun", seen: make(chan struct{})}
		e := execution(fmt.Sprintf(command, i))
		e.TTY, e.Stdout = tty, begun
		ended := make(chan error, 1)
		go func() {
			_, err := executor.Exec(ctx, instance.ID, e)
			ended <- err
		}()
		select {
		case <-begun.seen:
		case err := <-ended:
			s.Fatalf("a command that was not left ended: %v", err)
		}
		leave()
		<-ended // with whatever its end is for the caller, who is gone
		var found bytes.Buffer
		e = execution(fmt.Sprintf(`cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\000' ' ' | grep '[s]leep 98765%d'`, i))
		e.Stdout = &found
		if code, err := executor.Exec(s.ctx, instance.ID, e); code != 1 || err != nil {
			s.Errorf("on a terminal: %t; after its caller left there is %q (code %d, %v)", tty, found.String(), code, err)
		}
	}
	if status, err := s.Driver.Status(s.ctx, instance.ID); err != nil || status.Condition != driver.Running {
		s.Errorf("the instance is %+v, %v", status, err)
	}
}

// executionKilled: with Kill, a command that its caller leaves ends with its children, even if they
// ignore SIGTERM.
func executionKilled(s *suite) {
	executor, ok := s.Driver.(driver.Executor)
	s.needs(s.Shell && ok, "a shell for commands in its instances")
	instance := s.instance()
	s.run(instance)
	ctx, leave := context.WithCancel(s.ctx)
	defer leave()
	begun := &signalled{text: "begun", seen: make(chan struct{})}
	go func() {
		select {
		case <-begun.seen:
			leave()
		case <-ctx.Done():
		}
	}()
	e := execution(`trap '' TERM; sh -c 'sleep 987650 & echo begun; wait'; exit 1`)
	e.Kill, e.Stdout = true, begun
	_, _ = executor.Exec(ctx, instance.ID, e)
	var found bytes.Buffer
	e = execution(`cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\000' ' ' | grep '[s]leep 987650'`)
	e.Stdout = &found
	if code, err := executor.Exec(s.ctx, instance.ID, e); code != 1 || err != nil {
		s.Errorf("after the command was killed there is %q (code %d, %v)", found.String(), code, err)
	}
}

// signalled is an output in which a text is waited for.
type signalled struct {
	text string
	seen chan struct{}
	all  []byte
	once sync.Once
}

func (w *signalled) Write(data []byte) (int, error) {
	if w.all = append(w.all, data...); bytes.Contains(w.all, []byte(w.text)) {
		w.once.Do(func() { close(w.seen) })
	}
	return len(data), nil
}

// execution is a script whose output nobody reads.
func execution(script string) driver.Execution {
	return driver.Execution{Command: []string{"/bin/sh", "-c", script}, Stdout: new(bytes.Buffer), Stderr: new(bytes.Buffer)}
}
