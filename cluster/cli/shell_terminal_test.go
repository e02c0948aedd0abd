package cli_test

import (
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/cli"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// envShell makes the test binary act as `ciao shell`.
const envShell = "CIAO_TEST_SHELL"

func init() {
	if os.Getenv(envShell) != "" {
		ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM) // as in main
		os.Exit(cli.Run(ctx, "1.2.3", []string{"shell"}, terminal.Standard()))
	}
}

// typist uses a shell in another process, whose controlling terminal turns Ctrl-C into a signal.
type typist struct {
	*testing.T
	process         *exec.Cmd
	person, program *os.File
	output          chan string
	unseen          string
}

const shellPrompt = "/blue> "

func openShell(t *testing.T) *typist {
	u := &typist{T: t, process: exec.CommandContext(t.Context(), os.Args[0]), output: make(chan string, 1<<14)}
	u.person, u.program = pseudoTerminal(t)
	resize(t, u.person, 200, 24)
	u.process.Env = append(os.Environ(), envShell+"=1", "TERM=xterm")
	u.process.Stdin, u.process.Stdout, u.process.Stderr = u.program, u.program, u.program
	u.process.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := u.process.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		for data := make([]byte, 4096); ; {
			n, err := u.person.Read(data)
			if err != nil {
				return
			}
			u.output <- string(data[:n])
		}
	}()
	u.types("", shellPrompt)
	return u
}

// types sends keys, and waits until the terminal has shown the texts, in order.
func (u *typist) types(keys string, texts ...string) {
	u.Helper()
	io.WriteString(u.person, keys)
	for _, text := range texts {
		u.skipTo(text)
	}
}

// skipTo waits until the terminal has shown a text, and returns what came before it.
func (u *typist) skipTo(text string) (before string) {
	u.Helper()
	for !strings.Contains(u.unseen, text) {
		select {
		case more := <-u.output:
			u.unseen += more
		case <-time.After(30 * time.Second):
			u.Fatalf("the terminal does not show %q:\n%q", text, u.unseen)
		}
	}
	before, u.unseen, _ = strings.Cut(u.unseen, text)
	return before
}

func TestShellAtATerminal(t *testing.T) {
	startCluster(t)
	id := strings.TrimSpace(works(t, "show", "instance", "web", "-f", "{{.id}}"))
	home := t.TempDir()
	t.Setenv("HOME", home)
	if err := os.WriteFile(filepath.Join(home, "my specs.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	controller := newRelay(t, strings.TrimPrefix(os.Getenv(client.EnvController), "https://"))
	t.Setenv(client.EnvController, controller.address)
	u := openShell(t)

	// Completion, and Ctrl-C at the prompt.
	u.types("ciao sho\tinsta\tw\t--outp\tj\t\r", `"name": "web"`, shellPrompt)
	u.types("stop "+id[:8]+"\t", id)
	u.types("\x03", "^C", shellPrompt)
	u.types("start ~/m\t", `~/my\ specs.json `)
	u.types("\x15create i\t\t", "image", "instance", shellPrompt)
	u.types("\x15get wed\r", "did you mean web", shellPrompt)
	if count := controller.cut(); count != 1 {
		t.Errorf("%d connections, want 1", count)
	}
	u.types("list\r", shellPrompt) // may be too early to have noticed the cut
	u.types("list\r", id, shellPrompt)

	// Commands that take the terminal give it back with every key.
	u.types("logs -f web\r", "started")
	u.types("\x03", shellPrompt)
	u.types("exec -i web cat\r", "\x1b[?2004l")
	u.types("echo\n", "echo\r\necho\r\n")
	u.types("\x03", shellPrompt)
	u.types("exec -it web size\r", "200x24")
	resize(t, u.person, 120, 30)
	u.types("", "120x30")
	u.process.Process.Signal(os.Interrupt)
	u.types("", shellPrompt)
	u.types("exec -it web exit 0\r", shellPrompt)
	u.types("\x1b[200~get web \\\r -f '{{.name}}\r!'\rexec -it web exit 0\rget web -f '{{.state}}?'\r\x1b[201~", "web\r\n!\r\n", "active?", shellPrompt)

	// A secret is neither echoed nor saved in the history.
	u.types("create secret db --stdin\r", "Value: ")
	if u.types("hunter2\r"); strings.Contains(u.skipTo(shellPrompt), "hunter2") {
		t.Error("the terminal echoed a secret")
	}
	u.types("update secret db hunter2\r", shellPrompt)

	u.types("hunter2\r", shellPrompt)
	u.types("exec web warn PGPASSWORD=hunter2\r", shellPrompt)
	u.types("exec web warn AUTH hunter2\r", shellPrompt)
	u.types("get ciao_key_hunter2\r", shellPrompt)
	u.types("delete token ciao1."+strings.Repeat("a", 64)+".hunter2\r", shellPrompt)
	u.types(" get hunter2\r", shellPrompt)
	u.types("\x04")
	if err := u.process.Wait(); err != nil {
		t.Errorf("after Ctrl-D: %v", err)
	}
	history, err := os.ReadFile(filepath.Join(os.Getenv("XDG_CONFIG_HOME"), "ciao", "history"))
	if err != nil || strings.Contains(string(history), "hunter2") {
		t.Errorf("the history is %s, %v", history, err)
	}

	u = openShell(t)
	u.types("\x1b[A\x1b[A\x1b[A\r", "web\r\n!\r\n", shellPrompt)
	u.process.Process.Signal(syscall.SIGTERM)
	u.process.Wait()
	if _, unused := pseudoTerminal(t); settings(t, u.program) != settings(t, unused) {
		t.Error("SIGTERM left the terminal in raw mode")
	}
}
