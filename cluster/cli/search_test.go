package cli_test

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/terminal"
)

func expectWords(t *testing.T, want string, args ...string) {
	t.Helper()
	if got := strings.Join(strings.Fields(works(t, args...)), " "); got != want {
		t.Errorf("ciao %s: got %q, want %q", strings.Join(args, " "), got, want)
	}
}

func TestInstanceQueries(t *testing.T) {
	parallel(t)
	start(t)
	works(t, "create", "instance", "busybox", "--name", "web", "--instances", "11")
	works(t, "create", "instance", "busybox", "--name", "db", "--label", "tier=back")
	works(t, "stop", "instance", "web-3")
	list := func(want, flags string) {
		t.Helper()
		expectWords(t, want, append([]string{"list", "instances", "-f", "{{.name}}"}, strings.Fields(flags)...)...)
	}
	list("web-10 web-9", "--search WEB --sort -name --limit 2 --offset 1")
	list("db web-1 web-2", "--limit 3")
	list("db", "--sort -addresses --limit 1")
	list("web-3", "--state stopped,exited")
	refuses(t, 2, []string{"list", "instances", "--sort", "colour"}, "name, state, workload")

	refuses(t, 2, []string{"delete", "instance", "--all", "--search", " "}, "--search is empty")
	for _, flag := range []string{"--label", "--state", "--node", "--workload", "--controller"} {
		refuses(t, 2, []string{"delete", "instance", "--all", flag, ""}, flag+" is empty")
	}
	refuses(t, 2, []string{"--tenant", "", "delete", "instance", "--all"}, "--tenant is empty")
	refuses(t, 2, []string{"delete", "instance", "db", "--state", "failed"}, "needs --all")
	works(t, "delete", "instance", "--all", "--search", "nothing", "--search", "db")
	works(t, "delete", "instance", "--all", "--search", "web", "--state", "pending", "--workload", "busybox", "--wait")
	list("db web-3", "")
	works(t, "delete", "instance", "--all", "--label", "tier=back", "--wait")
	list("web-3", "")
}

func TestEventAndHistoryFlags(t *testing.T) {
	parallel(t)
	start(t)
	works(t, "update", "quota", "blue", "instances", "0")
	refuses(t, 6, []string{"create", "instance", "busybox"})
	expectWords(t, "QuotaRefused", "list", "events", "--severity", "warning", "--limit", "1", "-f", "{{.reason}}")
	expectWords(t, "", "list", "events", "--severity", "error", "-f", "{{.reason}}")
	refuses(t, 2, []string{"list", "events", "--severity", "fatal"}, "info, warning or error")

	expectWords(t, "", "top", "--history", "day", "-f", "{{.vcpus}}")
	refuses(t, 2, []string{"top", "--instance", "db"}, "--history hour")
	refuses(t, 3, []string{"top", "--history", "hour", "--node", "nowhere"}, "nowhere")
}

// following runs `list events --follow`, and returns the function that reads the next event.
func following(t *testing.T, flags ...string) (next func() string) {
	ctx, interrupt := context.WithCancel(t.Context())
	reader, writer := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer writer.Close()
		args := append([]string{"list", "events", "--follow", "-f", "{{.reason}} {{.message}}"}, flags...)
		execute(ctx, t, args, terminal.Streams{In: strings.NewReader(""), Out: writer, Err: writer})
	}()
	t.Cleanup(func() {
		interrupt()
		reader.Close()
		<-ended
	})
	lines := bufio.NewScanner(reader)
	return func() string {
		lines.Scan()
		return lines.Text()
	}
}

func TestFollowingSelectedEvents(t *testing.T) {
	parallel(t)
	start(t)
	expect := func(next func() string, want string) {
		t.Helper()
		if got := next(); !strings.Contains(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	works(t, "create", "instance", "busybox", "--name", "first")
	works(t, "create", "instance", "busybox", "--name", "second")
	newest, warnings := following(t, "--limit", "1"), following(t, "--severity", "warning")
	expect(newest, "second")
	works(t, "create", "instance", "busybox", "--name", "third")
	expect(newest, "third")
	works(t, "update", "quota", "blue", "instances", "3")
	refuses(t, 6, []string{"create", "instance", "busybox"})
	expect(warnings, "QuotaRefused")
}
