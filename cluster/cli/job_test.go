package cli_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestJobCommands(t *testing.T) {
	parallel(t)
	startCluster(t)
	works(t, "create", "workload", file(t, "name: fails\nkind: container\nimage: busybox\ncommand: [exit, '42']\n"))
	refuses(t, 2, strings.Fields("create job report --workload fails --schedule @often"), "@daily")
	refuses(t, 2, strings.Fields("create job report --workload fails --keep 0"), "at least 1")
	works(t, strings.Fields("create job report --workload fails --schedule @yearly --time-zone Asia/Tokyo")...)
	refuses(t, 4, strings.Fields("create job report --workload idle"), "already exists")
	refuses(t, 4, strings.Fields("delete workload fails"), "job report")

	if s := ciao(t, "start", "job", "report", "--wait"); s.code != 42 || !strings.Contains(s.err, "report-1-1 failed: exited with code 42") {
		t.Errorf("a run that fails: %+v", s)
	}
	refuses(t, 4, strings.Fields("start instance report-1-1"), "`ciao start job report`")

	job := decode[api.Job](t, works(t, "update", "job", "report", "--workload", "idle", "--schedule", "", "-o", "json"))
	if job.Workload != "idle" || !job.Next.IsZero() || len(job.Runs) != 1 {
		t.Errorf("after the update: %+v", job)
	}
	works(t, "start", "job", "report")
	refuses(t, 4, strings.Fields("start job report"), "run 2 is under way")
	works(t, "stop", "job", "report", "--wait")
	if out := works(t, "show", "job", "report"); !strings.Contains(out, "stopped") || !strings.Contains(out, " 42 ") {
		t.Errorf("show job:\n%s", out)
	}
}

func TestVolumeOfAJob(t *testing.T) {
	parallel(t)
	startCluster(t)
	works(t, strings.Fields("create volume backups --size 1MiB")...)
	works(t, "create", "workload", file(t, "name: dump\nkind: container\nimage: busybox\ncommand: [exit, '0']\nvolumes: [{volume: backups, target: /b}]\n"))
	works(t, strings.Fields("create job nightly --workload dump")...)
	refuses(t, 4, strings.Fields("delete volume backups"), "job nightly uses it")
	works(t, strings.Fields("start job nightly --wait")...)
	refuses(t, 4, []string{"cp", file(t, "x"), "nightly-1-1:/b/f"}, "given back its volumes")
}

// interrupter presses Ctrl-C at the first output.
type interrupter context.CancelFunc

func (i interrupter) Write(data []byte) (int, error) { i(); return len(data), nil }

func TestRunOneCommand(t *testing.T) {
	parallel(t)
	startCluster(t)
	if s := ciao(t, "run", "--image", "busybox", "--env", "A=1", "--", "exit", "3"); s.code != 3 || s.err != "" || !strings.HasPrefix(s.out, "started\n") {
		t.Errorf("a command that ends at once: %+v", s)
	}
	if s := ciao(t, "run", "--image", "busybox", "--", "flood"); s.code != 1 || !strings.Contains(s.err, "may be incomplete") || !strings.Contains(s.err, "`ciao exec`") {
		t.Errorf("lost output: %+v", s)
	}
	// Behind --, the name of a daemon is a command, which the simulated engine does not know.
	refuses(t, 1, strings.Fields("run --image busybox -- scheduler"), "simulated command")
	refuses(t, 2, strings.Fields("run --image busybox scheduler"), "put -- before it")
	refuses(t, 2, strings.Fields("run --image busybox echo hello"), "put -- before")
	refuses(t, 2, strings.Fields("run -- echo"), "--image or --workload")
	refuses(t, 3, strings.Fields("run --image busybox --secret none"), `secret "none"`)

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	if code := execute(ctx, t, []string{"run", "--workload", "idle"}, terminal.Streams{Out: interrupter(interrupt), Err: io.Discard}); code != 130 {
		t.Errorf("Ctrl-C: exit code %d", code)
	}
	for noun, want := range map[string]string{"jobs": "", "instances": "web\n", "workloads": "idle\n"} {
		if left := works(t, "list", noun, "-f", "{{.name}}"); left != want {
			t.Errorf("%s afterwards: %q, want %q", noun, left, want)
		}
	}
}
