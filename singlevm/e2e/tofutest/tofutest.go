// Package tofutest runs the real tofu with ciao's provider. Its own tests use a simulated cluster.
package tofutest

import (
	"archive/zip"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/internal/require"
)

// A Project is a directory with a configuration and its state.
type Project struct {
	testing.TB
	Directory string
	Env       []string // all variables but HOME and PATH

	bin string
}

// New returns an empty project, whose home directory has the provider as `make provider` puts it.
func New(t testing.TB, env ...string) *Project {
	t.Helper()
	root, err := os.Getwd()
	require.NoError(t, err)
	for root != "/" && !exists(filepath.Join(root, "go.mod")) {
		root = filepath.Dir(root)
	}
	p := &Project{TB: t, Directory: t.TempDir(), Env: env, bin: filepath.Join(root, "bin")}
	const provider = "terraform-provider-ciao"
	if !exists(filepath.Join(p.bin, provider)) || p.Command(t.Context(), "command -v tofu").Run() != nil {
		require.Lack(t, "tofu", "OpenTofu or the provider is missing (`make test-tofu` gets both)")
	}
	plugins := filepath.Join(p.Directory, ".terraform.d/plugins/ciao.localhost/ciaocloud/ciao/0.0.1", runtime.GOOS+"_"+runtime.GOARCH)
	require.NoError(t, os.MkdirAll(plugins, 0o755))
	require.NoError(t, os.Symlink(filepath.Join(p.bin, provider), filepath.Join(plugins, provider)))
	return p
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Command returns a shell command that runs in the project, and finds tofu and ciao.
func (p *Project) Command(ctx context.Context, script string) *exec.Cmd {
	command := exec.CommandContext(ctx, "sh", "-ec", script)
	command.Dir, command.WaitDelay = p.Directory, time.Minute
	command.Env = append([]string{
		"HOME=" + p.Directory, "PATH=" + p.bin + "/tofu/bin:" + p.bin + ":" + os.Getenv("PATH"),
		"TF_INPUT=0", "TF_CLI_ARGS=-no-color", "TF_CLI_ARGS_apply=-auto-approve", "TF_CLI_ARGS_destroy=-auto-approve",
	}, p.Env...)
	return command
}

// Run runs a shell command, and returns its output. It must exit with the code and print the texts,
// however it wraps them.
func (p *Project) Run(code int, script string, texts ...string) string {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.Context(), 15*time.Minute)
	defer cancel()
	command := p.Command(ctx, script)
	out, err := command.CombinedOutput()
	if command.ProcessState.ExitCode() != code {
		p.Fatalf("%s: %v, want exit code %d:\n%s", script, err, code, out)
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(string(out)), " "), text) {
			p.Fatalf("%s has not printed %q:\n%s", script, text, out)
		}
	}
	return string(out)
}

// Apply applies the configuration, and expects the texts and then an empty plan.
func (p *Project) Apply(texts ...string) string {
	p.Helper()
	out := p.Run(0, "tofu apply", texts...)
	p.Settled()
	return out
}

// Settled expects an empty plan.
func (p *Project) Settled() {
	p.Helper()
	p.Run(0, "tofu plan -detailed-exitcode")
}

// Write creates or replaces a file.
func (p *Project) Write(name, text string) {
	p.Helper()
	require.NoError(p, os.WriteFile(filepath.Join(p.Directory, name), []byte(text), 0o600))
}

// Read returns the content of a file, or of all files in a saved plan.
func (p *Project) Read(name string) string {
	p.Helper()
	content, err := os.ReadFile(filepath.Join(p.Directory, name))
	require.NoError(p, err)
	archive, err := zip.NewReader(strings.NewReader(string(content)), int64(len(content)))
	if err != nil {
		return string(content)
	}
	var all strings.Builder
	for _, file := range archive.File {
		r, err := file.Open()
		require.NoError(p, err)
		_, err = io.Copy(&all, r)
		require.NoError(p, err)
	}
	return all.String()
}

// Edit replaces texts in main.tf, given in pairs of old and new.
func (p *Project) Edit(pairs ...string) {
	p.Helper()
	text := p.Read("main.tf")
	for n := 0; n < len(pairs); n += 2 {
		if !strings.Contains(text, pairs[n]) {
			p.Fatalf("main.tf lacks %q", pairs[n])
		}
		text = strings.ReplaceAll(text, pairs[n], pairs[n+1])
	}
	p.Write("main.tf", text)
}

// Forget deletes the state, and writes import blocks for ids by their resources' addresses.
func (p *Project) Forget(ids map[string]string) {
	p.Helper()
	var blocks strings.Builder
	for address, id := range ids {
		blocks.WriteString("import {\n  to = " + address + "\n  id = \"" + id + "\"\n}\n")
	}
	p.Write("imports.tf", blocks.String())
	p.Run(0, "rm terraform.tfstate")
}
