package apiserver

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/driver"
)

func TestViewersReadOnlyHarmlessReasons(t *testing.T) {
	for _, reason := range []string{
		"",
		"no node could take 4 vCPUs and 64 GiB of memory even if it were empty: 3 without enough free memory",
		"image nginx:9: pull: not found: manifest unknown",
		"its CNCI is starting",
		driver.ExitReason(1, false) + "; starts again in 10s",
		driver.ExitReason(1, true),
		driver.ExitReason(driver.KilledCode, true),
		driver.PidsLimitReason(64),
	} {
		if got := redactReason(reason); got != reason {
			t.Errorf("%q became %q", reason, got)
		}
	}
	for reason, kept := range map[string]string{
		`its image has no program "mysql -psecret"; correct the workload's command or entrypoint`: "",
		"instance db: not found: there is no command secret in /secret/bin":                       "",
		"retrying; last attempt: OCI runtime create failed: secret":                               "",
		"exited with code 127: sh: secret: not found":                                             "exited with code 127 ",
		"no node can take it now: 1 having just refused it; the last node said: secret":           "no node can take it now: 1 having just refused it ",
		`waits for a node that has room for all of group "g": secret`:                             `waits for a node that has room for all of group "g" `,
	} {
		if got := redactReason(reason); got != kept+api.Hidden {
			t.Errorf("%q became %q", reason, got)
		}
	}
}

func TestViewersDoNotReadHealthHeaders(t *testing.T) {
	var w api.Workload
	w.Health = &cluster.Health{Headers: map[string]string{"Authorization": "secret"}}
	if got := redactWorkload(w).Health; got.Headers["Authorization"] != api.Hidden || w.Health.Headers["Authorization"] != "secret" {
		t.Errorf("a viewer reads %+v, and the stored check is %+v", got, w.Health)
	}
}

func TestViewersDoNotReadSavedLogsOrRevisions(t *testing.T) {
	s := api.Service{LastFailure: &cluster.UpdateFailure{Revision: 2, Log: "password=secret"}}
	if got := redactService(s).LastFailure; got.Log != api.Hidden || got.Revision != 2 || s.LastFailure.Log == api.Hidden {
		t.Errorf("a viewer reads %+v, and the stored failure is %+v", got, s.LastFailure)
	}
	if got := redactRevision(api.ServiceRevision{Workload: api.Workload{Command: []string{"mysql", "-psecret"}}}); len(got.Workload.Command) > 0 {
		t.Errorf("a viewer reads %+v", got)
	}
}

func TestViewersDoNotReadHealthCommands(t *testing.T) {
	var w api.Workload
	w.Health = &cluster.Health{Command: []string{"mysql", "-psecret"}, Path: "/ok?token=secret"}
	if got := redactWorkload(w).Health; slices.Contains(got.Command, "-psecret") || got.Path != "/ok" || len(w.Health.Command) != 2 {
		t.Errorf("a viewer reads %+v, and the stored check is %+v", got, w.Health)
	}
}

func TestHooksAreRedacted(t *testing.T) {
	var w api.Workload
	w.Snapshot = &cluster.SnapshotOptions{Before: []string{"mysqldump", "-psecret"}}
	if got := redactWorkload(w).Snapshot; len(got.Before) != 1 || got.Before[0] != api.Hidden || got.After != nil || len(w.Snapshot.Before) != 2 {
		t.Errorf("a viewer sees %+v of %+v", got, w.Snapshot)
	}
}

func TestViewersDoNotReadTheOutputOfHooks(t *testing.T) {
	const reason = "snapshot.before failed: the password is hunter2"
	for _, shown := range []any{
		redactSnapshot(api.Snapshot{State: "failed", Reason: reason, Warnings: []string{reason}}),
		redactRestore(api.Restore{State: "failed", Reason: reason}),
		redactEvent(api.Event{Reason: "SnapshotFailed", Message: "Snapshot s has failed: " + reason}),
		redactEvent(api.Event{Reason: "RestoreFailed", Message: "The restore of volume v has failed: " + reason}),
	} {
		if text := fmt.Sprint(shown); strings.Contains(text, "hunter2") {
			t.Errorf("a viewer reads %s", text)
		}
	}
}
