package cli_test

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// script runs `ciao shell` with text as its standard input.
func script(t *testing.T, text string, flags ...string) said {
	t.Helper()
	var out, problems bytes.Buffer
	code := execute(t.Context(), t, append(flags, "shell"), terminal.Streams{In: strings.NewReader(text), Out: &out, Err: &problems})
	return said{out.String(), problems.String(), code}
}

func TestShellScripts(t *testing.T) {
	parallel(t)
	startCluster(t)
	const name, who = "list -f '{{.name}}'", "whoami -f '{{.operator}}'\n"
	for _, test := range []struct {
		script, out string
		code        int
		err         string
	}{
		{"\ufeff# comment\r\n\r\nciao " + name + " \\\r\n  --state active\r\n" + name, "web\nweb\n", 0, ""},
		{"\xff\xfe" + strings.Join(strings.Split(name+"\r\n", ""), "\x00") + "\x00", "web\n", 0, ""},
		{name + "\n\nget wed\n" + name, "web\n", 3, "ciao: line 3: instance"},
		{"exec web exit 42\n" + name, "", 42, "ciao: line 1: the command ended with exit code 42\n"},
		{"exit 7\n" + name, "", 7, ""},
		{"quit\nnonsense", "", 0, ""},
		{"exec -i web cat\nexec -i web cat <<END\n$a\nEND\n" + name, "$a\nweb\n", 0, ""},
		{"apply -f -\nname: x", "", 2, "here-document"},
		{"--admin --tenant green " + name + "\n--admin " + who + who + name, "true\nfalse\nweb\n", 0, ""},
		{"use tenant green --admin\n" + name + "\n" + who + "use tenant\n" + who + name, "true\nfalse\nweb\n", 0, ""},
		{"list volumes -o json\nlist volumes -f x\n" + name, "{\n  \"items\": [],\n  \"next\": \"\"\n}\nweb\n", 0, ""},
		{"\nlist | wc", "", 2, "line 2: syntax error: pipes"},
		{"\nlist 'a\nb", "", 2, "line 2: syntax error: the command is incomplete"},
		{"list \xe9", "", 2, "save it as UTF-8"},
		{"run controller", "", 2, "does not work in the shell"},
		{"stop controller", "", 2, "does not work in the shell"},
		{"shell", "", 2, "already"},
		{"stop", "", 2, "INSTANCE is missing"},
		{"stop volume web", "", 2, "no command"},
		{"stop instnace web", "", 2, "did you mean instance?"},
		{"get pods -o name", "web\n", 0, "note: running `ciao list instances"},
		{"list volums", "", 2, "did you mean volumes?"},
		{"start missing.json", "", 3, "missing.json"},
	} {
		s := script(t, test.script)
		if s.out != test.out || s.code != test.code || !strings.Contains(s.err, test.err) || strings.Count(s.err, "\n") != min(1, len(test.err)) {
			t.Errorf("%q: %+v", test.script, s)
		}
	}
	if s := script(t, name+"\n--tenant blue "+name+"\n--admin=false "+who, "--admin", "--tenant", "green"); s.out != "web\nfalse\n" {
		t.Errorf("with the shell's flags: %+v", s)
	}
}

// TestShellRunsValsovsSession uses the commands of valsov/orchestrator's client as a mere tenant.
func TestShellRunsValsovsSession(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	specs := filepath.Join(t.TempDir(), "specs.json")
	if err := os.WriteFile(specs, []byte(`[{"Name": "Front", "Image": "busybox", "Cpu": 0.25}]`), 0o600); err != nil {
		t.Fatal(err)
	}
	start := "start " + specs
	if s := script(t, start, "--admin"); s.code != 2 || !strings.Contains(s.err, "use tenant NAME") {
		t.Errorf("as an operator without a tenant: %+v", s)
	}
	if s := script(t, "list-nodes"); !strings.Contains(s.out, "MEMORY") {
		t.Errorf("with an operator's certificate: %+v", s)
	}
	setenv(t, client.EnvAdminCert, "")
	started := script(t, start+" --wait")
	id := strings.TrimSpace(works(t, "show", "instance", "front", "-f", "{{.id}}"))
	if !strings.Contains(started.out, id) {
		t.Fatalf("start does not print %s: %+v", id, started)
	}
	s := script(t, strings.NewReplacer("ID", id, "START", start).Replace(`
		list-nodes -f '{{.running}} {{len .hostname | lt 0}}'
		stop ID -f '{{.desired}}'
		START --wait -f '{{.id}} {{.state}}'
		stop Front --wait -f '{{.state}}'
		start ID -f '{{.desired}}'
		get ID -f '{{.name}}'
		get Front -f '{{.name}}'
		list -f '{{.id}}'`))
	if want := "1 true\nstopped\n" + id + " active\nstopped\nactive\nfront\nfront\n" + id + "\n"; s.out != want {
		t.Errorf("%+v, want %q", s, want)
	}
	if s := script(t, "start - <<END\n"+`[{"Name": "Front", "Image": "nginx"}]`+"\nEND"); s.code != 4 || !strings.Contains(s.err, "delete workload") {
		t.Errorf("with a changed task: %+v", s)
	}
}

func TestShellFollowsLoginDespiteVariables(t *testing.T) {
	become(t, apiservertest.New(t))
	login := filepath.Join(t.TempDir(), "ann.pem")
	works(t, "create", "certificate", "ann", "--tenant", "green", "--file", login)
	const who = "\nwhoami -f '{{.name}}'\n"
	s := script(t, who+"login "+login+who+"logout"+who, "--tenant", "blue")
	if s.out != "someone\nann\n" || s.code != 3 || strings.Contains(s.err, "warning") {
		t.Errorf("%+v", s)
	}
}

// relay forwards TCP connections to a controller.
type relay struct {
	address string
	mutex   sync.Mutex
	open    []net.Conn
}

func newRelay(t *testing.T, target string) *relay {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &relay{address: listener.Addr().String()}
	t.Cleanup(func() { listener.Close(); r.cut() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			r.mutex.Lock()
			r.open = append(r.open, near)
			r.mutex.Unlock()
			if far, err := net.Dial("tcp", target); err == nil {
				go func() { io.Copy(near, far); near.Close() }()
				go func() { io.Copy(far, near); far.Close() }()
			}
		}
	}()
	return r
}

// cut closes all connections as a killed controller does, and returns their number.
func (r *relay) cut() int {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	for _, conn := range r.open {
		conn.Close()
	}
	count := len(r.open)
	r.open = nil
	return count
}
