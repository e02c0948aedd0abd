package cli_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// inBackground runs a command until the test ends. The result skips its output to the next line
// that matches a pattern, and returns what it has read.
func inBackground(t *testing.T, args ...string) (until func(pattern string) string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	r, w := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		execute(ctx, t, args, terminal.Streams{In: strings.NewReader(""), Out: w, Err: w})
		w.Close()
	}()
	t.Cleanup(func() { cancel(); r.Close(); <-ended })
	lines := bufio.NewScanner(r)
	return func(pattern string) (read string) {
		t.Helper()
		for lines.Scan() {
			if read += lines.Text() + "\n"; regexp.MustCompile(pattern).MatchString(lines.Text()) {
				return read
			}
		}
		t.Fatalf("ciao %s printed no %s, only %q", args, pattern, read)
		return ""
	}
}

// echoes sends data and a half-close to a forwarded echo port, and wants all of it back.
func echoes(t *testing.T, address string) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	sent := bytes.Repeat([]byte("0123456789"), 50_000)
	go func() { conn.Write(sent); conn.(*net.TCPConn).CloseWrite() }()
	if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back: %v", len(got), len(sent), err)
	}
}

func TestPortForward(t *testing.T) {
	parallel(t)
	startCluster(t)
	until := inBackground(t, "port-forward", "--address", "127.0.0.1", "web", ":7", ":8")
	open, closed := strings.Fields(until("web:7"))[1], strings.Fields(until("web:8"))[1]
	echoes(t, open)
	conn, err := net.Dial("tcp", closed)
	if err == nil {
		defer conn.Close()
		_, err = io.ReadAll(conn)
	}
	if until("port 8 refused"); err == nil {
		t.Error("a refused connection ended like a complete one")
	}
	works(t, "delete", "instance", "web", "--wait")
	works(t, "create", "instance", "idle", "--name", "web", "--wait")
	echoes(t, open)
	refuses(t, 4, []string{"port-forward", "web", open[len("127.0.0.1:"):] + ":7"}, "cannot listen", "LOCAL:7")
	refuses(t, 2, []string{"port-forward", "web", "53/udp"}, "TCP")
	refuses(t, 2, typed("port-forward --stdio web 7 8"), "one PORT")
	if said := ciao(t, typed("port-forward --stdio web 8")...); said.code == 0 || said.out != "" || !strings.Contains(said.err, "port 8 refused") {
		t.Errorf("--stdio to a closed port: %+v", said)
	}
	refuses(t, 3, []string{"port-forward", "wob", "80"}, "did you mean web")
}

func TestByLabel(t *testing.T) {
	parallel(t)
	startCluster(t)
	works(t, "create", "instance", "idle", "--name", "front", "--instances", "2", "--label", "tier=front", "--wait")
	for _, verb := range []string{"start", "stop", "restart"} {
		for _, args := range [][]string{{}, {"--label", ""}, {"--label", "tier"}, {"--label", "=front"}, {"--label", "tier=front", "web"}, {"--label", "tier=back", "--label", "tier=front"}} {
			refuses(t, 2, append([]string{verb, "instance"}, args...))
		}
		refuses(t, 3, []string{verb, "instance", "--label", "tier="}, "no instance matches")
	}
	if out := works(t, "stop", "instance", "--label", "tier=front", "--wait", "-f", "{{.name}} {{.state}}"); out != "front-1 stopped\nfront-2 stopped\n" {
		t.Errorf("stopped %q", out)
	}
	refuses(t, 2, []string{"delete", "instance", "--label", "tier=front"}, "needs --all")
	works(t, "delete", "instance", "--all", "--label", "tier=front", "--wait")
	if out := works(t, "list", "instances", "-f", "{{.name}} {{.state}}"); out != "web active\n" {
		t.Errorf("left %q", out)
	}
}

func TestEveryWatchedNounHasAWatch(t *testing.T) {
	parallel(t)
	for plural := range strings.FieldsSeq(works(t, "__completeNoDesc", "list", "")) {
		kind := usecase.ChangeKind(nouns.Singular(plural))
		if plural == ":4" || kind == usecase.ChangeAudit {
			continue
		}
		if has := strings.Contains(works(t, "list", plural, "--help"), "--watch"); has != (slices.Contains(usecase.ChangeKinds(), kind) || plural == "projects") {
			t.Errorf("list %s has --watch: %t", plural, has)
		}
	}
}

func TestListWatch(t *testing.T) {
	parallel(t)
	startCluster(t)
	active := inBackground(t, "list", "instances", "--state", "active", "--watch")
	recipes := inBackground(t, "list", "workloads", "-w", "-o", "json")
	active(`^CHANGE +NAME`)
	active(`^added +web +active`)
	recipes(`^\{"change":"added",.*"name":"idle"`)
	works(t, "stop", "instance", "web", "--wait")
	active(`^removed +web `)
	works(t, "start", "instance", "web")
	active(`^added +web +active`)
	works(t, "create", "workload", file(t, busybox))
	recipes(`"added",.*"name":"busybox"`)
	works(t, "delete", "workload", "busybox")
	recipes(`"removed",.*"name":"busybox"`)
}

func TestServiceInPlaceOfAnInstance(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	works(t, "create", "workload", file(t, "name: busybox\nkind: container\nimage: busybox\n"))
	blue := a.Client(a.Tenant(apiservertest.Blue))
	scale := func(count int) {
		if _, err := blue.PutService(t.Context(), "shop", api.PutService{Workload: "busybox", Count: &count}); err != nil {
			t.Fatal(err)
		}
		a.Until("the instances are ready", func() bool {
			service, _ := blue.Service(t.Context(), "shop")
			return service.Ready == count
		})
	}
	scale(1)
	if out := works(t, "exec", "shop", "hello"); out != "hello\n" {
		t.Errorf("exec printed %q", out)
	}
	address := strings.Fields(inBackground(t, "port-forward", "--address", "127.0.0.1", "shop", ":7")("shop:7"))[1]
	until := inBackground(t, "logs", "shop", "--follow")
	followed := until("started")
	scale(2)
	followed += until("started")
	refuses(t, 4, []string{"exec", "shop", "hello"}, "shop-1, shop-2")
	works(t, "stop", "instance", "shop-1", "--wait")
	followed += until("stopped")
	echoes(t, address)
	works(t, "start", "instance", "shop-1", "--wait")
	if followed += until("started"); followed != "shop-1 | started\nshop-2 | started\nshop-1 | stopped\nshop-1 | started\n" {
		t.Errorf("followed %q", followed)
	}
	// A simulated instance has only the lines of its last start.
	if out := works(t, "logs", "shop", "-t"); !regexp.MustCompile(`^shop-2 \| \S+Z started\nshop-1 \| \S+Z started\n$`).MatchString(out) {
		t.Errorf("merged %q", out)
	}
	if out := works(t, "logs", "shop", "--since", "2999-01-01"); out != "" {
		t.Errorf("lines of the future: %q", out)
	}
}

func TestFollowMoreLogsThanStreams(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	works(t, "create", "workload", file(t, "name: small\nkind: container\nimage: busybox\nrequirements: {vcpus: 0.01, memory_mib: 6}\n"))
	blue, count := a.Client(a.Tenant(apiservertest.Blue)), 1
	scale := func() {
		if _, err := blue.PutService(t.Context(), "shop", api.PutService{Workload: "small", Count: &count}); err != nil {
			t.Fatal(err)
		}
	}
	scale()
	until := inBackground(t, "logs", "shop", "--follow")
	seen := map[string]bool{strings.Fields(until("started"))[0]: true}
	count = usecase.MaxStreams + 2
	for scale(); len(seen) < count; {
		seen[strings.Fields(until("started"))[0]] = true
	}
	works(t, "exec", "shop-1", "hello") // streams are left for other commands
}
