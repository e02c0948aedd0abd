package cli_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Each page of the web UI shows a command, which must work when it is pasted into a shell.
func TestCommandsOnPagesWork(t *testing.T) {
	require.Slow(t)
	require.Command(t, "bash")
	for _, who := range []string{"owner", "operator"} {
		t.Run(who, func(t *testing.T) {
			c := webtest.New(t).Fill().FillData()
			_, err := c.Client(c.Operator()).UpdateQuota(t.Context(), apiservertest.Blue, api.UpdateQuota{Limits: map[string]string{"instances": "40", "vcpus": "20"}})
			require.NoError(t, err)
			become(t, c.API)
			user := c.AsOwner(apiservertest.Blue)
			if who == "operator" {
				user = c.AsOperator()
				t.Setenv(client.EnvClientCert, "")
			} else {
				t.Setenv(client.EnvAdminCert, "")
			}
			t.Chdir(t.TempDir())
			require.NoError(t, os.CopyFS(".", exampleFiles(t)))
			var lines []string
			seen := map[string]bool{}
			for _, p := range user.Crawl() {
				_, query, _ := strings.Cut(p.Path, "?")
				// Only an active instance is sure to have a log and a shell.
				inactive := strings.Contains(p.Route, "/instances/") && !strings.HasSuffix(p.Kind(), " good")
				inactive = inactive || strings.Contains(p.Path, "/instances/sessions-") // its service is restarted here
				if !seen[p.Route+query] && !inactive && !strings.Contains(p.Path, "/t/green") {
					seen[p.Route+query] = true
					lines = append(lines, p.Commands()...)
				}
			}
			if len(lines) < 20 {
				t.Fatalf("the pages show only %d commands", len(lines))
			}
			// A store in memory refuses promotions; TestControllerCommands runs one.
			lines = slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, " promote node ") })
			slices.Sort(lines)
			slices.Reverse(lines)                                           // show and list before what changes things
			for _, last := range []string{" undelete ", " update image "} { // these remove or need what other commands use
				at := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, last) })
				lines = slices.Concat(lines[:at], lines[at+1:], lines[at:at+1])
			}
			nodes, err := c.Controller.Nodes(t.Context())
			require.NoError(t, err)
			for _, line := range slices.Compact(lines) {
				for _, command := range parseByShell(t, strings.ReplaceAll(placeholders.Replace(line), "NODE", nodes[0].ID)) {
					command.run(t)
					c.AwaitRestores() // or the next command may find their targets busy
				}
			}
		})
	}
}

// placeholders fills in what the command of an empty form leaves to the user. It also avoids the
// names and addresses that the sample has taken, and its workload that fits on no node.
var placeholders = strings.NewReplacer(
	"update user NAME", "update user newcomer", "TENANT", "blue", "image debian --name NAME", "image example --name renamed",
	"--address-file FILE", "--address-file hook.txt",
	"create grant media --directory /mnt/media", "create grant music --directory /mnt/music",
	"-p shop up", "-p other up", "MANIFEST", "manifest.yaml",
	"domain NAME", "domain example.com", "--host HOST", "--host www.blue.example --port 80", "FROM", "web-1", "TO:PORT", "192.0.2.1:443",
	"--node NODE --accept-terms --email ADDRESS", "--email ops@example.org", // the sample's nodes have no proxy to wait for
	"NAME", "example", "FILE", "debian-12.qcow2", "POOL", "lab", "INSTANCE", "web-2",
	"BUCKET", "example", "create volume data", "create volume more", "--cidr 198.51.100.", "--cidr 192.0.2.", "instance analytics --wait", "instance redis --wait",
)

const exampleHook = "https://chat.invalid/other\n"

// exampleFiles are the files that commands name.
func exampleFiles(t *testing.T) fstest.MapFS {
	key, err := ssh.NewPublicKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public())
	require.NoError(t, err)
	return fstest.MapFS{
		"debian-12.qcow2": {Data: bytes.Repeat([]byte("disk"), 1024)},
		"id_ed25519.pub":  {Data: ssh.MarshalAuthorizedKey(key)},
		"hook.txt":        {Data: []byte(exampleHook)},
		"password.txt":    {Data: []byte("opensesame")},
		"s3.env":          {Data: []byte("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n")},
		"compose.yaml":    {Data: []byte("name: pasted\nservices: {idle: {image: busybox, deploy: {replicas: 0}}}\n")},
		"manifest.yaml":   {Data: []byte("workloads: [{name: applied, kind: container, image: busybox}]\n")},
		"workload.yaml":   {Data: []byte(busybox)},
	}
}

type shellCommand struct {
	args  []string
	input []byte
}

// run runs the command. One that would not end by itself is interrupted at its first output.
func (c shellCommand) run(t *testing.T) {
	t.Helper()
	ctx, interrupt := context.WithTimeout(t.Context(), time.Minute)
	defer interrupt()
	var problems bytes.Buffer
	streams := terminal.Streams{In: bytes.NewReader(c.input), Out: io.Discard, Err: &problems}
	if slices.Contains(c.args, "--password-stdin") {
		streams.In = strings.NewReader("typed by the user\n")
	}
	if slices.Contains(c.args, "create") && slices.Contains(c.args, "channel") {
		streams.In = strings.NewReader(exampleHook)
	}
	if slices.Contains(c.args, "--follow") {
		streams.Out = interrupting(interrupt)
	}
	if i := slices.Index(c.args, "-it"); i >= 0 {
		c.args[i] = "-i" // the test has no terminal
	}
	want := 0
	if c.args[len(c.args)-1] == "status" {
		want = 11 // the sample has a failed job
	}
	code := execute(ctx, t, c.args, streams)
	if slices.Contains(c.args, "connection") && strings.Contains(problems.String(), "the connection is refused") {
		want = 1 // that is an answer, too
	}
	if slices.Contains(c.args, "move") && strings.Contains(problems.String(), "does not support moves") {
		want = 4 // the controller has found the data, on a simulated node
	}
	if code != want && ctx.Err() != context.Canceled {
		t.Errorf("ciao %s: exit code %d: %s", strings.Join(c.args, " "), code, &problems)
	}
}

type interrupting func()

func (interrupt interrupting) Write(data []byte) (int, error) {
	interrupt()
	return len(data), nil
}

// parseByShell has bash run a script in which ciao only records its arguments and its input.
func parseByShell(t *testing.T, script string) (commands []shellCommand) {
	t.Helper()
	const record = `ciao() { n=$((n+1)); printf '%s\0' "$@" >$n.args; IFS= read -rd '' input || :; printf %s "$input" >$n.input; }` + "\n"
	shell := exec.CommandContext(t.Context(), "bash", "--norc", "-ec", record+script)
	shell.Dir, shell.Env = t.TempDir(), []string{"PATH=/nonexistent"}
	if out, err := shell.CombinedOutput(); err != nil {
		t.Errorf("%s: %v: %s", script, err, out)
	}
	files, _ := filepath.Glob(filepath.Join(shell.Dir, "*.args"))
	for _, name := range files {
		args, err := os.ReadFile(name)
		require.NoError(t, err)
		input, err := os.ReadFile(strings.TrimSuffix(name, "args") + "input")
		require.NoError(t, err)
		commands = append(commands, shellCommand{strings.Split(strings.TrimSuffix(string(args), "\x00"), "\x00"), input})
	}
	return commands
}
