package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Whatever is wrong after a good workload and a good instance, apply and its dry run say the same,
// with file and line, and nothing is created.
func TestApplyChecksEverythingFirst(t *testing.T) {
	parallel(t)
	become(t, apiservertest.New(t))
	works(t, "update", "quota", "blue", "instances", "10")
	works(t, "create", "volume", "data", "--size", "1MiB")
	const good = "workloads: [{name: good, kind: container, image: busybox}]\ninstances: [{name: first, workload: good}]\n---\n"
	with := func(keys string) string {
		return "workloads: [{name: w, " + keys + "}]\ninstances:\n- {name: a, workload: w}\n- {name: b, workload: w}\n"
	}
	const container = "kind: container, image: x, "
	for name, test := range map[string]struct {
		text       string
		code, line int
		says       string
	}{
		"a misspelt workload": {"instances:\n- name: a\n  workload: goood\n", 3, 6, "did you mean good?"},
		"a long description":  {with(container + "description: " + strings.Repeat("a", 1025)), 2, 4, "at most 1024 characters"},
		"a long label":        {"instances: [{name: a, workload: good, labels: {a: " + strings.Repeat("a", 256) + "}}]", 2, 4, "labels.a"},
		"a bad cloud-config":  {with(`kind: vm, image: x, cloud_init: "#cloud-config\nruncmd: ls"`), 2, 4, "runcmd must be a list"},
		"no Ceph":             {with("kind: vm, image: x,\n  volumes: [{size_mib: 1, storage: ceph}]"), 2, 5, "no Ceph"},
		"the sum over quota":  {"instances:\n- {name: a, workload: good, count: 5}\n- {name: b, workload: good, count: 5}\n", 6, 6, "quota instances"},
		"no permission":       {with(container + "privileged: true"), 5, 6, "privileged"},
		"no image":            {with("kind: vm, image: tiny"), 3, 6, "no image tiny"},
		"a misspelt volume":   {with(container + "volumes: [{volume: dtaa, target: /a}]"), 3, 6, "did you mean data?"},
		"a volume twice":      {with(container + "volumes: [{volume: data, target: /a}]"), 4, 7, `volume "data"`},
		"a port twice":        {with(container + "ports: [{port: 80, published: 80}]"), 4, 7, "forwarded to instance a"},
	} {
		t.Run(name, func(t *testing.T) {
			name := file(t, good+test.text)
			for _, args := range [][]string{{"apply", "--dry-run", "-f", name}, {"apply", "-f", name}} {
				refuses(t, test.code, args, name+": ", fmt.Sprintf("line %d, column", test.line), test.says)
			}
			if left := works(t, "list", "workloads", "-f", "{{.name}}") + works(t, "list", "instances", "-f", "{{.name}}"); left != "" {
				t.Fatalf("left behind: %s", left)
			}
		})
	}
}

// Instances that fill the gaps of an entry are checked as well.
func TestApplyChecksAHigherCount(t *testing.T) {
	parallel(t)
	start(t)
	works(t, "update", "quota", "blue", "instances", "300")
	works(t, "create", "instance", "busybox", "--name", "web")
	refuses(t, 6, []string{"apply", "-f", file(t, "instances: [{name: web, workload: busybox, count: 301}]")}, "nothing was changed")
	works(t, "apply", "--dry-run", "-f", file(t, "instances: [{name: web, workload: busybox, count: 300}]"))
	if left := works(t, "list", "instances", "-f", "{{.name}}"); left != "web\n" {
		t.Errorf("instances are %s", left)
	}
}

// A signal cancels the context, which must end a command that is still reading.
func TestReadingIsInterruptible(t *testing.T) {
	parallel(t)
	nobody(t)
	for _, args := range [][]string{{"apply", "-f", "-"}, {"create", "workload", "-"}} {
		in, writer := io.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			fmt.Fprintln(writer, "name: web") // returns when the command has read it
			cancel()
		}()
		var out bytes.Buffer
		if code := execute(ctx, t, args, terminal.Streams{In: in, Out: &out, Err: &out}); code != 130 {
			t.Errorf("%s: exit code %d: %s", args, code, &out)
		}
		writer.Close()
	}
}

// The dry run removes each batch again to stay linear, and must still count it.
func TestApplyChecksTheStoredInstances(t *testing.T) {
	parallel(t)
	start(t)
	works(t, "update", "quota", "blue", "stored_instances", "2")
	name := file(t, "instances:\n- {name: a, workload: busybox}\n- {name: b, workload: busybox}\n- {name: c, workload: busybox}\n")
	refuses(t, 6, []string{"apply", "-f", name}, "nothing was changed", "line 4", "this would make 3")
}

// A controller of an earlier release has no dry runs.
func TestApplyToAnOlderController(t *testing.T) {
	parallel(t)
	a := start(t)
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/dry-runs") {
			next = http.NotFoundHandler()
		}
		next.ServeHTTP(w, r)
	})
	s := ciao(t, "apply", "-f", file(t, "instances: [{name: a, workload: busybox}]"))
	if s.code != 0 || !strings.Contains(s.err, "warning: the controller is too old") || !strings.Contains(s.out, "created") {
		t.Errorf("%+v", s)
	}
}

// A tenant that has no watch left can still wait.
func TestWaitWithoutAWatch(t *testing.T) {
	parallel(t)
	a := start(t)
	works(t, "create", "instance", "busybox", "--name", "a")
	works(t, "stop", "instance", "a")
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/watch") {
			http.Error(w, `{"code": "over-quota"}`, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
	works(t, "wait", "instance", "a", "--for", "stopped")
}
