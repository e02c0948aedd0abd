package create

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// TestProvisioning follows guests that are nothing but files.
func TestProvisioning(t *testing.T) {
	report := func(word guest.Word, text string) guest.Report {
		return guest.Report{Word: word, Text: text, At: time.Unix(1, 0)}
	}
	tests := []struct {
		name    string
		reports []guest.Report
		run     state.Run
		timeout time.Duration
		class   error
		want    string // part of the error
		events  []string
	}{
		{"all is well", []guest.Report{report("message", "@cloud-init"), report("task", "one"), report("ok", ""), report("message", "hello"), report("finished", "")},
			state.Run{}, 0, nil, "", []string{"phase cloud-init", "begin one", "ok one", "say hello"}},
		{"the commands are over", []guest.Report{report("task", "one"), report("ok", ""), report("message", "@checks")}, state.Run{}, 0, nil, "", []string{"begin one", "ok one"}},
		{"a task failed", []guest.Report{report("task", "one"), report("fail", ""), report("task", "two"), report("ok", ""), report("finished", "")},
			state.Run{}, 0, ccloudvm.ErrGuest, "a task of the workload failed: one", []string{"begin one", "FAIL one", "begin two", "ok two"}},
		{"panic", nil, state.Run{Broken: "Kernel panic - not syncing"}, 0, ccloudvm.ErrGuest, "Kernel panic", nil},
		{"QEMU ended", nil, state.Run{Ended: time.Unix(1, 0), How: "killed"}, 0, ccloudvm.ErrGuest, "killed", nil},
		{"it shut down at the end of its set-up", []guest.Report{report("message", "@provisioning"), report("message", "bye")}, state.Run{Ended: time.Unix(1, 0), How: "the guest shut down"}, 0, errOff, "",
			[]string{"phase provisioning", "say bye"}},
		{"it shut down before", []guest.Report{report("message", "@cloud-init")}, state.Run{Ended: time.Unix(1, 0), How: "the guest shut down"}, 0, ccloudvm.ErrGuest, "the guest shut down", []string{"phase cloud-init"}},
		{"disk full", nil, state.Run{Warning: "the host's disk is full"}, 0, ccloudvm.ErrHost, "full", nil},
		{"never answers", nil, state.Run{}, 0, ccloudvm.ErrTimeout, "did not answer within 3m30s", nil},
		{"never finishes", []guest.Report{report("task", "Install everything")}, state.Run{}, 0, ccloudvm.ErrTimeout, `timed out after 4h3m30s in the task "Install everything"`, []string{"begin Install everything"}},
		{"the user's limit", []guest.Report{report("task", "one")}, state.Run{}, time.Minute, ccloudvm.ErrTimeout, "raise --timeout", []string{"begin one"}},
		{"the user's limit is longer than the default", []guest.Report{report("task", "one")}, state.Run{}, 5 * time.Hour, ccloudvm.ErrTimeout, "raise --timeout", []string{"begin one"}},
		{"and than that of a boot", nil, state.Run{}, 4 * time.Minute, ccloudvm.ErrTimeout, "timed out while booting", nil},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tt.run.ID, tt.run.Accelerator = "1", qemu.Accelerator{Kind: qemu.KVM}
			m := files{t.TempDir(), tt.run}
			reports, _ := m.Logs()
			var lines []byte
			for _, r := range tt.reports {
				b, err := json.Marshal(r)
				if err != nil {
					t.Fatal(err)
				}
				lines = append(append(lines, b...), '\n')
			}
			if err := os.WriteFile(reports, lines, 0o600); err != nil {
				t.Fatal(err)
			}
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				if tt.timeout > 0 {
					limited, cancel := instance.WithTimeout(ctx, tt.timeout)
					defer cancel()
					ctx = limited
				}
				var events []string
				p := newProvisioning("vm", m, func(e instance.Event) {
					events = append(events, map[instance.EventKind]string{instance.PhaseBegins: "phase ", instance.TaskBegins: "begin ", instance.TaskSucceeded: "ok ", instance.TaskFailed: "FAIL ", instance.Message: "say "}[e.Kind]+e.Text)
				})
				p.run = tt.run
				err := p.follow(ctx)
				if !errors.Is(err, tt.class) || (err != nil && !strings.Contains(err.Error(), tt.want)) {
					t.Errorf("follow = %v; want class %v and %q", err, tt.class, tt.want)
				}
				if diff := cmp.Diff(tt.events, events); diff != "" {
					t.Errorf("events (-want +got):\n%s", diff)
				}
			})
		})
	}
}

// TestPhases: what is kept of a creation is the tree that its user saw.
func TestPhases(t *testing.T) {
	at := func(s int64) time.Time { return time.Unix(s, 0) }
	var p phases
	for _, e := range []instance.Event{
		{Kind: instance.PhaseBegins, Text: "image", Time: at(1)},
		{Kind: instance.PhaseNote, Text: "x", Time: at(2)},
		{Kind: instance.PhaseBegins, Text: "provisioning", Time: at(4)},
		{Kind: instance.TaskBegins, Text: "one", Time: at(5)},
		{Kind: instance.TaskSucceeded, Text: "one", Time: at(7)},
		{Kind: instance.TaskBegins, Text: "two", Time: at(8)},
	} {
		p.pass(e)
	}
	p.endAt(at(10), true)
	want := []ccloudvm.Phase{
		{Name: "image", Duration: 3 * time.Second},
		{Name: "provisioning", Duration: 6 * time.Second, Failed: true, Tasks: []ccloudvm.Phase{
			{Name: "one", Duration: 2 * time.Second}, {Name: "two", Duration: 2 * time.Second, Failed: true},
		}},
	}
	if diff := cmp.Diff(want, p.list); diff != "" {
		t.Errorf("phases (-want +got):\n%s", diff)
	}
}
