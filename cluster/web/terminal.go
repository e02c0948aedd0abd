package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/cluster/web/internal/screen"
	"github.com/ciaocloud/ciao/internal/advice"
	"github.com/ciaocloud/ciao/internal/wait"
)

func (s *Site) terminalRoutes() {
	const tab = "/t/{tenant}/instances/{name}/terminal"
	s.page(tab, showTerminal)
	s.action(tab, openTerminal, showTerminal)
	s.action(tab+"/end", endTerminal, nil)
	s.mux.Handle("POST "+tab+"/input", s.handler(terminalInput))
}

var (
	screenAssets = []string{"terminal.css", "terminal.js"}
	// A serial line cannot tell the guest a size, and guests assume this one.
	consoleSize = cluster.TerminalSize{Width: 80, Height: 24}
)

// screenRows is the data of the template "rows".
type screenRows struct {
	Settled, End int
	HTML         []template.HTML
}

func rowsOf(frame screen.Frame) screenRows {
	return screenRows{frame.Settled, frame.End, mapped(frame.Lines, func(line screen.Line) template.HTML {
		return template.HTML(line.HTML) // package screen has escaped it
	})}
}

type terminalData struct {
	Instance instanceHead
	Console  bool
	Terminal *screen.Terminal // nil if the session has none
	Running  bool
	Rows     screenRows
	MaxInput int

	Ending   string // how the terminal ended
	Detail   string
	NoShell  bool // the command could not be started
	Occupied bool // somebody else has the console
}

func (r *request) terminalKey(instanceID string) screen.Key {
	return screen.Key{Session: r.login.Key, Tenant: r.Tenant.ID, Instance: instanceID}
}

func terminalOperation(kind cluster.Kind) string {
	if kind == cluster.KindVM {
		return "join-console"
	}
	return "exec"
}

// showTerminal never opens a terminal: any site can make a browser send a GET.
func showTerminal(r *request) (page, error) {
	head, p, err := r.instanceTab("terminal")
	if err := cmp.Or(err, r.need(terminalOperation(head.Kind))); err != nil {
		return p, err
	}
	t := r.site.terminals.Find(r.terminalKey(head.ID))
	data := &terminalData{Instance: head, Console: head.Kind == cluster.KindVM, Terminal: t, MaxInput: screen.MaxInput}
	p.template, p.Assets, p.Data = "terminal.html", screenAssets, data
	command := []string{"sh"}
	if t != nil {
		if status := t.Status(); status.Ended {
			data.explain(status)
		} else {
			data.Running, p.sources = true, []live.Source{terminalSource(t, r.Client)}
		}
		if !live.Requested(r.Request) {
			data.Rows = rowsOf(t.Snapshot())
		}
		if t.Command != "" {
			command, _ = splitCommand(t.Command) // openTerminal has checked it
		}
	}
	p.Command = r.command(append([]string{"exec", "-it", head.Name, "--"}, command...)...)
	if data.Console {
		p.Command = r.command("console", head.Name)
	}
	return p, nil
}

// explain says why a terminal has ended.
func (d *terminalData) explain(status screen.Status) {
	what := "The shell"
	if d.Terminal.Command != "" {
		what = "The command"
	}
	switch closed := errors.Is(status.Err, screen.ErrClosed); {
	case d.Console && errors.Is(status.Err, cluster.ErrConflict) && d.Instance.State == cluster.Active:
		d.Ending, d.Detail, d.Occupied = "The console is in use", advice.Omit(status.Err), true
	case status.Err != nil && !closed:
		d.Ending, d.Detail = "The connection has ended", "Cause: "+api.ProblemOf(status.Err).Detail
	case d.Console:
		d.Ending = "The console is disconnected"
	case closed:
		d.Ending = what + " was ended"
	case !status.Typed && (status.ExitCode == 126 || status.ExitCode == 127):
		d.Ending, d.NoShell = "This image has no shell", true
		if d.Terminal.Command != "" {
			d.Ending = "The command could not be started"
		}
	case status.ExitCode != 0:
		d.Ending = fmt.Sprintf("%s has exited with code %d", what, status.ExitCode)
	default:
		d.Ending = what + " has exited"
	}
}

func terminalSource(t *screen.Terminal, c *client.Client) live.Source {
	return func(ctx context.Context, stream *live.Stream) error {
		if err := t.Watch(ctx, func(frame screen.Frame) error { return stream.Send("screen", frame) }); err != nil {
			return err
		}
		// Without the controller, a reload would replace the screen with an error page.
		for err := t.Status().Err; transient(err); _, err = c.Caller(ctx) {
			if err := cmp.Or(ctx.Err(), stream.Send("broken", nil)); err != nil {
				return err
			}
			wait.Sleep(ctx, 2*heartbeat)
		}
		return stream.Send("reload", nil) // the page then says why it has ended
	}
}

func (r *request) terminalSize() cluster.TerminalSize {
	width, _ := strconv.Atoi(r.Value("width"))
	height, _ := strconv.Atoi(r.Value("height"))
	return cluster.TerminalSize{Width: cmp.Or(width, consoleSize.Width), Height: cmp.Or(height, consoleSize.Height)}
}

// maxCommand is the most bytes of a command that replaces the shell.
const maxCommand = 1000

func openTerminal(r *request) (outcome, error) {
	instance, err := r.Client.Instance(r.Context(), r.PathValue("name"))
	if err := cmp.Or(err, r.need(terminalOperation(instance.Kind))); err != nil {
		return outcome{}, err
	}
	c, line, size, takeover := r.Client, r.text("command"), r.terminalSize(), r.Value("takeover") != ""
	if len(line) > maxCommand {
		return outcome{}, invalid("the command has more than %d bytes; use `ciao exec`", maxCommand)
	}
	command, err := splitCommand(line)
	if err != nil {
		return outcome{}, err
	}
	program := func(ctx context.Context, tty screen.TTY) (int, error) {
		return c.Exec(ctx, instance.ID, client.Execution{
			Command: screen.Shell(command),
			TTY:     true,
			Size:    tty.Size,
			Sizes:   tty.Sizes,
			Input:   tty.Input,
			Output:  tty.Output,
			Errors:  tty.Output,
		})
	}
	if instance.Kind == cluster.KindVM {
		size, program = consoleSize, func(ctx context.Context, tty screen.TTY) (int, error) {
			return 0, c.Console(ctx, instance.ID, client.Console{Takeover: takeover, Input: tty.Input, Output: tty.Output})
		}
	}
	_, err = r.site.terminals.Open(r.Context(), r.terminalKey(instance.ID), strings.Clone(line), size, program)
	return outcome{to: r.Path("instances", instance.Name, "terminal")}, err
}

// ownTerminal returns the session's terminal that the request names, or nil. The address has the
// instance's id, which saves a lookup for each key. The terminal's id keeps a stale page from
// acting on a newer terminal.
func (r *request) ownTerminal() *screen.Terminal {
	if t := r.site.terminals.Find(r.terminalKey(r.PathValue("name"))); t != nil && t.ID == r.Value("terminal") {
		return t
	}
	return nil
}

func endTerminal(r *request) (outcome, error) {
	if t := r.ownTerminal(); t != nil {
		t.End()
	}
	return outcome{to: r.Back(r.Path("instances"))}, nil
}

// terminalInput takes a size in the query, or keys or pasted text as the body.
func terminalInput(r *request) error {
	t := r.ownTerminal()
	if t == nil {
		return fmt.Errorf("%w: your session has no such terminal; reload the page", cluster.ErrNotFound)
	}
	var err error
	if r.Value("width") != "" {
		err = t.Resize(r.Context(), r.terminalSize())
	} else {
		err = r.typeInto(t)
	}
	switch {
	case errors.Is(err, screen.ErrBusy):
		http.Error(r.w, err.Error(), http.StatusTooManyRequests)
	case err == nil, errors.Is(err, screen.ErrEnded): // the stream reports the end
		r.w.WriteHeader(http.StatusNoContent)
	default:
		return err
	}
	return nil
}

func (r *request) typeInto(t *screen.Terminal) error {
	in := screen.Input{Writer: r.Value("writer"), Paste: r.Value("paste") == "true"}
	var err error
	if in.Sequence, err = strconv.ParseUint(r.Value("sequence"), 10, 64); err != nil || len(in.Writer) > screen.MaxWriter {
		return invalid("the input has no valid writer and sequence number; reload the page")
	}
	_ = http.NewResponseController(r.w).SetReadDeadline(time.Now().Add(formTimeout)) // a test's recorder has none
	text, err := io.ReadAll(http.MaxBytesReader(r.w, r.Body, screen.MaxInput))
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return fmt.Errorf("%w: the input has more than %d MiB, so none of it was typed", cluster.ErrTooLarge, screen.MaxInput>>20)
	} else if err != nil {
		return fmt.Errorf("%w: the input did not arrive whole, so none of it was typed", cluster.ErrTimeout)
	}
	in.Text = string(text)
	return t.Type(in)
}
