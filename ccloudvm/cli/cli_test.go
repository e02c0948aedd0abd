package cli

//test:race release

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// home gives the test a home of its own, in which nothing exists.
func home(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, value := range map[string]string{
		"HOME": dir, "XDG_DATA_HOME": "", "XDG_CONFIG_HOME": "", "XDG_CACHE_HOME": "", "XDG_RUNTIME_DIR": "", "HTTP_PROXY": "", "http_proxy": "",
	} {
		t.Setenv(name, value)
	}
	return dir
}

func call(args ...string) (code int, out, errs string) {
	var stdout, stderr bytes.Buffer
	code = Run(context.Background(), "test", args, terminal.Streams{In: strings.NewReader(""), Out: &stdout, Err: &stderr})
	return code, stdout.String(), stderr.String()
}

func TestRefusals(t *testing.T) {
	dir := home(t)
	t.Chdir(dir) // the repository is a project
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}
	unknownKey := write("unknown.yaml", "base_image: debian-12\nvm:\n  memory: 1\n  cpus: many\n")
	brokenConfig := write("broken.yaml", "inherits: debian-12\n...\n---\nruncmd: echo\n")
	tests := []struct {
		args []string
		code int
		want string
	}{
		{[]string{"creat", "x"}, exitInvalid, `ccloudvm has no command "creat"; did you mean create?`},
		{[]string{"new", "x"}, exitInvalid, "use `ccloudvm create x`"},
		{[]string{"launch", "nosuch"}, exitNotFound, "nosuch"},
		{[]string{"shel", "x"}, exitInvalid, "did you mean shell?"},
		{[]string{"delet", "x"}, exitInvalid, "`ccloudvm --help` lists the choices"},
		{[]string{"ssh", "x", "ls", "-l", "a b"}, exitInvalid, "to run a single command, use `ccloudvm run x -- ls -l 'a b'`"},
		{[]string{"agent", "cluade"}, exitNotFound, "choose one of claude, codex"},
		{[]string{"agent", "--count", "3"}, exitInvalid, "name the agent to start"},
		{[]string{"agent", "codex", "--model", "o3"}, exitInvalid, "use `--` before the agent's own flags"},
		{[]string{"agent", "--", "fix it"}, exitInvalid, "name the agent before the prompt"},
		{[]string{"agent", "codex"}, exitInvalid, "needs a git checkout"},
		{[]string{"create"}, exitInvalid, "WORKLOAD|FILE is missing; use: ccloudvm create WORKLOAD|FILE"},
		{[]string{"create", "a", "b"}, exitInvalid, `"b" is one argument too many`},
		{[]string{"create", "--resume", "x"}, exitNotFound, `there is no instance "x"`},
		{[]string{"create", "--resume", "x", "debian-12"}, exitInvalid, "takes no workload; remove debian-12"},
		{[]string{"create", "--resume", "x", "--mem", "2G"}, exitInvalid, "remove --mem"},
		{[]string{"create", "caio"}, exitNotFound, "did you mean ciao?"},
		{[]string{"create", "debian-12", "--mem", "lots"}, exitInvalid, "--mem lots: write a size such as 512M"},
		{[]string{"create", "debian-12", "--mem", "0"}, exitInvalid, "--mem 0"},
		{[]string{"create", "debian-12", "--mem", "64"}, exitInvalid, "--mem: vm.mem_mib: must be from 128"},
		{[]string{"create", "debian-12", "--mem=9999999"}, exitHost, "use a smaller --mem"},
		{[]string{"create", "debian-12", "--port", "http"}, exitInvalid, "write [[ADDRESS:]HOST:]GUEST"},
		{[]string{"create", "nosuch", "--mount", "src,/src"}, exitInvalid, "expected PATH[:GUEST-PATH][,ro] or TAG,SECURITY-MODEL,PATH"},
		{[]string{"create", "debian-12", "--drive", "/src"}, exitInvalid, "write PATH,FORMAT"},
		{[]string{"create", "debian-12", "--hostip", "everywhere"}, exitInvalid, "--hostip: vm.host_ip: must be an IPv4 address"},
		{[]string{"create", "debian-12", "--name", "a b"}, exitInvalid, "is not a valid instance name"},
		{[]string{"create", "debian-12", "--image", "best"}, exitInvalid, "auto, build or download"},
		{[]string{"create", "nosuch", "--accel", "best"}, exitInvalid, "--accel best: must be one of auto, kvm, tcg"},
		{[]string{"create", "debian-12", "--cpus", "two"}, exitInvalid, "write a whole number"},
		{[]string{"create", "debian-12", "--disk=-1"}, exitInvalid, "--disk"},
		{[]string{"create", "debian-12", "--timeout", "soon"}, exitInvalid, "write a time such as 90s"},
		{[]string{"create", "debian-12", "--qemuport", "70000"}, exitInvalid, "--qemuport: vm.qemuport: must be a port"},
		{[]string{"create", "debian-12", "--network", "My Lab"}, exitInvalid, "--network: vm.networks[0]: must be up to 31 lower-case letters"},
		{[]string{"create", "debian-12", "--count", "0"}, exitInvalid, "--count 0: must be from 1 to 254"},
		{[]string{"create", "debian-12", "--wrong"}, exitInvalid, "unknown flag: --wrong; `ccloudvm create --help` shows the flags"},
		{[]string{"create", unknownKey}, exitInvalid, unknownKey + `:3:3: "memory" is not a key of vm`},
		{[]string{"create", unknownKey}, exitInvalid, unknownKey + ":4:9: vm.cpus: must be a whole number"},
		{[]string{"create", brokenConfig}, exitInvalid, brokenConfig + ":4:1: runcmd: must be a list of commands"},
		{[]string{"connect"}, exitNotFound, "there are no instances"},
		{[]string{"connect", "x"}, exitNotFound, `there is no instance "x"`},
		{[]string{"run"}, exitInvalid, "COMMAND is missing; use: ccloudvm run [NAME] -- COMMAND…"},
		{[]string{"run", "x", "--", "true"}, exitNotFound, `there is no instance "x"`},
		{[]string{"run", "--", "true"}, exitNotFound, "there are no instances"},
		{[]string{"copy", "x"}, exitInvalid, "DESTINATION is missing; use: ccloudvm copy [NAME] SOURCE… DESTINATION"},
		{[]string{"delete", "x"}, exitNotFound, `there is no instance "x"`},
		{[]string{"delete", "../x"}, exitInvalid, "is not a valid instance name"},
		{[]string{"delete", "--all", "x"}, exitInvalid, "not both"},
		{[]string{"stop", "a", "b"}, exitNotFound, "there is no instance \"a\": there are none (create one with `ccloudvm create debian-12`)\n  there is no instance \"b\""},
		{[]string{"restart", "--all", "x"}, exitInvalid, "not both"},
		{[]string{"ssh-config", "x"}, exitNotFound, `there is no instance "x"`},
		{[]string{"list", "-o", "xml"}, exitInvalid, "use table, wide, json, yaml"},
		{[]string{"workloads", "-f", "{{.nope}}"}, exitInvalid, "the fields are about name origin"},
		{[]string{"workloads", "shwo", "docker"}, exitInvalid, "did you mean show?"},
		{[]string{"workloads", "explain"}, exitInvalid, "WORKLOAD|FILE is missing"},
		{[]string{"workloads", "check", unknownKey, brokenConfig}, exitInvalid, brokenConfig + ":4:1: runcmd: must be a list of commands"},
		{[]string{"create", "debian-12", "--cloud-init", unknownKey}, exitInvalid, "this is a workload; expected a cloud-config"},
		{[]string{"create", "debian-12", "--cloud-init", "nothing"}, exitNotFound, "there is no workload file"},
		{[]string{"workloads", "check", write("devcontainer.json", `{"image": "debian"}`)}, exitInvalid, "run `ccloudvm init`"},
		{[]string{"up"}, exitInvalid, "no project found"},
		{[]string{"create", "xenial"}, exitNotFound, "use debian-12 (or ubuntu-24.04, if its image can be downloaded)"},
		{[]string{"run", "a", "b", "--", "true"}, exitInvalid, `"b" is one argument too many; use: ccloudvm run [NAME] -- COMMAND…`},
		{[]string{"run", "--env", "x", "--", "true"}, exitInvalid, "there is no such variable"},
	}
	for _, tt := range tests {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) {
			code, out, errs := call(tt.args...)
			if code != tt.code || !strings.Contains(errs, tt.want) {
				t.Errorf("exit code %d, want %d; standard error:\n%s\nwant it to say %q", code, tt.code, errs, tt.want)
			}
			if out != "" {
				t.Errorf("a refusal wrote to standard output: %q", out)
			}
		})
	}
	if left, _ := filepath.Glob(filepath.Join(dir, ".local/share/ccloudvm/instances/*")); len(left) > 0 {
		t.Errorf("refused creates left %v", left)
	}
}

func TestOutput(t *testing.T) {
	home(t)
	code, out, errs := call("instances", "-o", "json")
	var list struct{ Items []ccloudvm.Instance }
	if err := json.Unmarshal([]byte(out), &list); code != 0 || err != nil || list.Items == nil {
		t.Errorf("instances -o json: %d, %v, %q, %s", code, err, out, errs)
	}
	_, named, _ := call("workloads", "-f", "{{.name}}")
	if !strings.HasPrefix(named, "alma\narch\nciao\nciao-gate\nciao-go\ndebian-12\n") || strings.Contains(named, "_") {
		t.Errorf("workloads by template: %q", named)
	}
	if _, out, _ := call("workloads", "list", "-f", "{{.name}}"); out != named {
		t.Errorf("workloads list says %q, and workloads says %q", out, named)
	}
	if _, out, _ := call("ls", "-o", "yaml"); out != "items: []\nnext: \"\"\n" {
		t.Errorf("ls -o yaml: %q", out)
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if code, out, errs := call("completion", shell); code != 0 || !strings.Contains(out, "ccloudvm") {
			t.Errorf("completion %s: %d, %q", shell, code, errs)
		}
	}
	if code, out, _ := call("--help"); code != 0 || !strings.Contains(out, "create") || strings.Contains(out, "supervise") {
		t.Errorf("--help: %d\n%s", code, out)
	}
}

// TestRunArguments: what stands behind -- or an instance's name reaches the guest as it is, and
// flags of ours are read wherever they stand before it.
func TestRunArguments(t *testing.T) {
	if err := os.MkdirAll(filepath.Join(home(t), ".local/share/ccloudvm/instances/vm1"), 0o755); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		args string
		want string // words|tty
	}{
		{"run ciao -- ls -l", "ciao -- ls -l|false"},
		{"run -- ciao list -t", "-- ciao list -t|false"},
		{"run ciao -t -e A=b -- ls -l", "ciao -- ls -l|true"},
		{"exec -t ciao -- a -- b", "ciao -- a -- b|true"},
		{"run uptime --pretty", "-- uptime --pretty|false"},
		{"run vm1 df -h -t", "vm1 -- df -h -t|false"},
	}
	for _, tt := range tests {
		got := ""
		c := &command{streams: terminal.Streams{Out: io.Discard, Err: t.Output()}}
		app := c.app("test")
		app.Command("run").Action = func(run *cli.Context) error {
			got = fmt.Sprintf("%s|%t", strings.Join(run.Args().Slice(), " "), run.Bool("tty"))
			return nil
		}
		if code := terminal.Run(t.Context(), app, strings.Fields(tt.args), c.streams, exitCode); code != 0 || got != tt.want {
			t.Errorf("%s: %s (exit code %d), want %s", tt.args, got, code, tt.want)
		}
	}
}

func TestExitCodes(t *testing.T) {
	wrapped := func(class error) error {
		return fmt.Errorf("context: %w", &ccloudvm.Error{Class: class, Text: "text"})
	}
	tests := []struct {
		err  error
		want int
	}{
		{nil, 0}, {errors.New("x"), 1}, {wrapped(ccloudvm.ErrInvalid), 2}, {wrapped(ccloudvm.ErrNotFound), 3}, {wrapped(ccloudvm.ErrExists), 4},
		{wrapped(ccloudvm.ErrState), 5}, {wrapped(ccloudvm.ErrHost), 6}, {wrapped(ccloudvm.ErrTimeout), 7}, {wrapped(ccloudvm.ErrGuest), 8},
		{context.Canceled, 130}, {terminal.Silent(&guest.ExitError{Code: 42}), 42},
		{&ccloudvm.Error{Class: ccloudvm.ErrGuest, Cause: &guest.ExitError{Code: 42}}, 8}, {&ccloudvm.Error{Class: ccloudvm.ErrGuest, Cause: guest.ErrLost}, 255},
	}
	for _, tt := range tests {
		if got := exitCode(tt.err); got != tt.want {
			t.Errorf("exitCode(%v) = %d, want %d", tt.err, got, tt.want)
		}
	}
}

func TestLostConnectionIsExplained(t *testing.T) {
	for state, want := range map[ccloudvm.State][2]string{
		ccloudvm.StateStopped: {"; tb was stopped", "start it with `ccloudvm start tb`"},
		ccloudvm.StateRunning: {"; tb may be shutting down or rebooting, or else the command may still be running", "see `ccloudvm status tb`; if it stays unreachable, `ccloudvm console tb` opens a root shell without SSH"},
	} {
		if fact, advice := afterLoss("tb", state, "ccloudvm start tb"); [2]string{fact, advice} != want {
			t.Errorf("%s: %q, %q", state, fact, advice)
		}
	}
}

func TestConcealed(t *testing.T) {
	key, err := guest.GenerateKey("x")
	if err != nil {
		t.Fatal(err)
	}
	config, err := json.Marshal(map[string]string{"a": "http://user:secret@proxy:1/x", "b": key.PrivatePEM, "c": "https://proxy/a@b"})
	if err != nil {
		t.Fatal(err)
	}
	want := `{"a":"http://*****proxy:1/x","b":"*****\n","c":"https://proxy/a@b"}`
	if diff := cmp.Diff(want, concealed(string(config))); diff != "" {
		t.Errorf("concealed (-want +got):\n%s", diff)
	}
}

// TestDependencies keeps the heavy parts of the cluster out of a tool that has nothing to do with
// them.
func TestDependencies(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "github.com/ciaocloud/ciao/ccloudvm/cmd/ccloudvm").Output()
	if err != nil {
		t.Fatal(err)
	}
	for dep := range strings.Lines(string(out)) {
		dep = strings.TrimSpace(dep)
		for prefix, reason := range map[string]string{
			"go.etcd.io/": "a store of the cluster", "github.com/docker/": "a driver of the cluster", "google.golang.org/grpc": "nobody calls anybody here",
			"github.com/ciaocloud/ciao/cluster": "ccloudvm never knows the cluster", "github.com/ciaocloud/ciao/ssntp": "ccloudvm never knows the cluster",
		} {
			if strings.HasPrefix(dep, prefix) {
				t.Errorf("ccloudvm depends on %s (%s)", dep, reason)
			}
		}
	}
}
