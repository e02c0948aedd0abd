package agent

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// guestHome returns a home directory with the agent's files.
func guestHome(t *testing.T, a *Agent) string {
	files, _ := filesOf(t, a, t.TempDir())
	return directory(t, files)
}

// prepare runs the agent's script and then a command, and returns their output.
func prepare(t *testing.T, a *Agent, home, command string, env ...string) string {
	cmd := exec.CommandContext(t.Context(), "sh", "-euc", a.Prepare()+"\n"+command)
	cmd.Dir, cmd.Env = home, append([]string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}, env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", a.Name, err, out)
	}
	return string(out)
}

func TestSecondPrepareStartsNoProgram(t *testing.T) {
	require.Command(t, "python3")
	for _, name := range Names(t.TempDir()) {
		a := load(t, name)
		home := guestHome(t, a)
		if out := prepare(t, a, home, "") + prepare(t, a, home, "", "PATH=/none"); out != "" {
			t.Errorf("%s: %s", name, out)
		}
	}
}

func TestPrepareKeepsClaudeState(t *testing.T) {
	require.Command(t, "python3")
	a := load(t, "claude")
	home := guestHome(t, a)
	prepare(t, a, home, `echo '{"numStartups": 7}' >.claude.json`, "ANTHROPIC_API_KEY=first")
	state := prepare(t, a, home, "cat .claude.json", "ANTHROPIC_API_KEY=second-01234567890123456789")
	for _, want := range []string{`"numStartups": 7`, `"approved": ["01234567890123456789"]`, `"hasTrustDialogAccepted": true`} {
		if !strings.Contains(state, want) {
			t.Errorf("the state lacks %s: %s", want, state)
		}
	}
}

func TestPrepareGivesCodexItsKeyAndGateway(t *testing.T) {
	a := load(t, "codex")
	home := guestHome(t, a)
	for _, url := range []string{"https://a.test/v1", "https://b.test/a&b"} {
		got := prepare(t, a, home, "printenv CODEX_API_KEY; grep base_url .codex/config.toml", "OPENAI_API_KEY=key", "OPENAI_BASE_URL="+url)
		if got != "key\nbase_url = \""+url+"\"\n" {
			t.Errorf("got %q", got)
		}
	}
}
