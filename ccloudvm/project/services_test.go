package project

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestVariablesYieldToTheProjectsOwn(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	p, m := &Project{Dir: dir}, machine{workDir: dir}
	m.Services, m.EnvSamples = []string{"postgres"}, []string{".env.example"}
	t.Setenv("TOKEN", "of the host")
	write := func(name, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	write(".env.example", "\ufeffA='$(id) `id`' # text\r\nexport B=\"${A}${TOKEN}\"\nPASSED=sample\nAPP_KEY=\nEMPTY=\nNODE_ENV=production\nDB_HOST=db\nDATABASE_URL=remote\n")
	sample, err := p.sampleVariables(m, ".env.example", "seed")
	require.NoError(t, err)
	script := p.serviceVariables(m, "me") + sample + `echo "$A,$B,$PASSED,$APP_KEY,${EMPTY-unset},$NODE_ENV,$DB_HOST,$DATABASE_URL"`
	expect := func(want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Env = []string{"PASSED=flag", "PATH=/usr/bin:/bin"}
		out, err := cmd.CombinedOutput()
		if got := regexp.MustCompile(`base64:.{44}`).ReplaceAllString(strings.TrimSpace(string(out)), "KEY"); err != nil || got != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	const url = "postgresql://me@127.0.0.1:5432/me"
	expect("$(id) `id`,$(id) `id`,flag,KEY,unset,,127.0.0.1," + url)
	write(".env", "")
	expect(",,flag,,unset,,," + url)
	write(".env", "export DATABASE_URL=mine")
	expect(",,flag,,unset,,,")
}

func TestFailedGuessesAreWarnings(t *testing.T) {
	s := newShell(t)
	var out strings.Builder
	vm := s.vm()
	vm.commands = projectCommands(workload.Project{Try: []string{"false", `printf '\033[2Jusage'; exit 2 &`, "python3 server.py &"}})
	err := vm.run(t.Context(), nil, s.options(&out))
	if text := out.String(); err != nil || len(vm.ports) != 1 || strings.Count(text, "only a guess") != 2 || !strings.Contains(text, "\nusage\n") {
		t.Errorf("%d ports, %v:\n%q", len(vm.ports), err, text)
	}
}
