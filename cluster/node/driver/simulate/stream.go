package simulate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Logs writes one line for each thing that has happened to the instance, and with follow waits for
// its end.
func (d *Driver) Logs(ctx context.Context, id string, lines int, follow bool, w io.Writer) error {
	err := d.TimedLogs(ctx, id, driver.LogQuery{Lines: lines, Follow: follow}, func(chunks []driver.LogChunk) error {
		_, err := w.Write(chunks[0].Text)
		return err
	})
	d.engine.mu.Lock()
	defer d.engine.mu.Unlock()
	if i := d.engine.instances[id]; err == nil && lines == driver.WholeLog && i != nil && floods(i.wanted.Command) {
		return driver.ErrLogIncomplete
	}
	return err
}

// TimedLogs implements driver.TimedLogger. It emits one line at a time.
func (d *Driver) TimedLogs(ctx context.Context, id string, q driver.LogQuery, emit func([]driver.LogChunk) error) error {
	lines, follow, written := q.Lines, q.Follow, 0
	for {
		printed, status, err := d.printed(ctx, id)
		if err != nil {
			return err
		}
		if written == 0 && lines >= 0 {
			written = max(0, len(printed)-lines)
		}
		for _, line := range printed[min(written, len(printed)):] {
			if err := emit([]driver.LogChunk{line}); err != nil {
				return err
			}
		}
		written = len(printed)
		if !follow || status.Condition != driver.Running {
			return nil
		}
		if err := wait.Sleep(ctx, lookAgain); err != nil {
			return unanswered("logs of instance "+id, err)
		}
	}
}

// lookAgain is how often a follower looks for news.
const lookAgain = 50 * time.Millisecond

// printed is what the instance would have printed.
func (d *Driver) printed(ctx context.Context, id string) ([]driver.LogChunk, driver.Status, error) {
	status, err := d.Status(ctx, id)
	if err != nil {
		return nil, status, err
	}
	if status.Condition == driver.Absent {
		return nil, status, fmt.Errorf("logs of instance %s: it has no carrier here: %w", id, cluster.ErrNotFound)
	}
	var lines []driver.LogChunk
	if !status.Started.IsZero() {
		lines = append(lines, driver.LogChunk{Time: status.Started, Text: []byte("started\n")})
	}
	if status.Condition == driver.Ended {
		lines = append(lines, driver.LogChunk{Time: status.Finished, Text: []byte(status.Reason + "\n")})
	}
	return lines, status, nil
}

// Exec knows six commands: "exit N"; "cat" copies its input; "warn WORDS" prints to the error
// output; "size" prints that of the terminal whenever it changes, and ends with its input; "sh" on
// a terminal prompts for "echo WORDS" and "exit N"; "overrides" prints the user, directory and
// environment that were requested. Any other is printed.
func (d *Driver) Exec(ctx context.Context, id string, e driver.Execution) (int, error) {
	status, err := d.Status(ctx, id)
	if err != nil {
		return 0, err
	}
	if status.Condition != driver.Running {
		return 0, fmt.Errorf("execute a command in instance %s: it does not run; start it first: %w", id, cluster.ErrConflict)
	}
	if e.Detach {
		return 0, nil
	}
	words := strings.Join(e.Command[1:], " ")
	if e.Command[0] == "sh" && e.TTY && e.Stdin != nil {
		return prompt(e), nil
	}
	switch e.Command[0] {
	case "exit":
		return strconv.Atoi(words)
	case "cat":
		if e.Stdin != nil {
			_, err = io.Copy(e.Stdout, e.Stdin)
		}
	case "warn":
		_, err = fmt.Fprintln(e.Stderr, words)
	case "overrides":
		_, err = fmt.Fprintln(e.Stdout, e.User, e.Directory, e.Environment)
	case "size":
		err = printSizes(ctx, e)
	default:
		_, err = fmt.Fprintln(e.Stdout, strings.Join(e.Command, " "))
	}
	return 0, err
}

// Signal ends an instance as a signal ends a program without handlers.
func (d *Driver) Signal(ctx context.Context, id string, number int) error {
	return d.step(ctx, id, Stop, func(_ *Engine, i *instance) error {
		if i == nil || i.status.Condition != driver.Running {
			return fmt.Errorf("signal instance %s: it is not running: %w", id, cluster.ErrConflict)
		}
		i.end(128+number, "signalled")
		return nil
	})
}

// Console echoes what is typed, until the instance ends.
func (d *Driver) Console(ctx context.Context, id string, seat driver.Seat) error {
	status, err := d.Status(ctx, id)
	switch {
	case err != nil:
		return err
	case status.Condition == driver.Absent:
		return fmt.Errorf("console of instance %s: it has no carrier here: %w", id, cluster.ErrNotFound)
	case status.Condition != driver.Running:
		return fmt.Errorf("console of instance %s: it does not run; start it first: %w", id, cluster.ErrConflict)
	}
	return d.consoles.Serve(ctx, id, seat, func(ctx context.Context) error { return d.echo(ctx, id, seat) })
}

func (d *Driver) echo(ctx context.Context, id string, seat driver.Seat) error {
	ctx, over := context.WithCancelCause(ctx)
	defer over(nil)
	go func() { // the reader of the input cannot be interrupted
		if _, err := io.Copy(seat.Output, seat.Input); err != nil {
			over(err)
		}
	}()
	for wait.Sleep(ctx, lookAgain) == nil {
		if status, err := d.Status(ctx, id); err != nil || status.Condition != driver.Running {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return context.Cause(ctx)
}

// prompt is a shell with two commands. It returns its exit code.
func prompt(e driver.Execution) int {
	terminal := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{e.Stdin, e.Stdout}, "$ ")
	for {
		line, err := terminal.ReadLine()
		if err != nil {
			return 0
		}
		switch command, words, _ := strings.Cut(line, " "); command {
		case "":
		case "exit":
			code, _ := strconv.Atoi(words)
			return code
		case "echo":
			fmt.Fprintln(terminal, words)
		default:
			fmt.Fprintf(terminal, "sh: %s: not found\n", command)
		}
	}
}

func printSizes(ctx context.Context, e driver.Execution) error {
	input := make(chan error, 1)
	go func() {
		var err error
		if e.Stdin != nil {
			_, err = io.Copy(io.Discard, e.Stdin)
		}
		input <- err
	}()
	for size := e.Size; ; {
		if _, err := fmt.Fprintf(e.Stdout, "%dx%d\n", size.Width, size.Height); err != nil {
			return err
		}
		select {
		case size = <-e.Resize:
		case err := <-input:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
