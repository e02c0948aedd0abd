package apiserver

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// These rows have no summaries, like those that earlier releases stored.
func TestRedactionDoesNotDependOnWording(t *testing.T) {
	for _, text := range []string{"hunter2", "hunter2: failed", "failed: hunter2", "no node hunter2", "waits for hunter2", "image x: pull: hunter2"} {
		concern, texts := &cluster.Concern{Detail: text}, []string{text}
		summary := summaryOf(cluster.Instance{State: cluster.Failed, Reason: text})
		for _, shown := range []any{
			redactInstance(api.Instance{Reason: text, Summary: summary, Attention: concern, Refusals: []cluster.Refusal{{Reason: text}}}),
			redactService(api.Service{Reason: text, Attention: concern, Failure: &api.ServiceFailure{Reason: text}}),
			redactJob(api.Job{Reason: text, Attention: concern, Runs: []cluster.Run{{Reason: text}}}),
			redactRoute(api.Route{Cause: cluster.CauseCA, Reason: text}),
			redactRouteExplanation(api.RouteExplanation{Steps: []api.RouteStep{{Cause: cluster.CauseNoIngress, Detail: text}}}),
			redactSnapshot(api.Snapshot{State: cluster.CopyFailed, Reason: text, Warnings: texts}),
			redactRestore(api.Restore{Reason: text}),
			redactBackup(api.Backup{Reason: text, Warnings: texts}),
			redactRepository(api.Repository{Run: cluster.BackupRun{Missed: texts}, Warnings: texts}),
			redactEvent(api.Event{Reason: "Failed", Instance: "web", Message: text}),
			redactEvent(api.Event{Reason: "SnapshotFailed", Message: text}),
			redactEvent(api.Event{Reason: "RestoreFailed", Message: text}),
			redactEvent(api.Event{Reason: "HostCertificateFailed", Message: text}),
			redactEvent(api.Event{Reason: "OfALaterRelease", Message: text}),
		} {
			if data, _ := json.Marshal(shown); strings.Contains(string(data), "hunter2") || !strings.Contains(string(data), api.Hidden) {
				t.Errorf("a viewer reads the %T %s", shown, data)
			}
		}
	}
}

func TestViewersReadSummaries(t *testing.T) {
	for want, i := range map[string]cluster.Instance{
		"":                                    {ExitCode: new(0)},
		"cannot pull its image " + api.Hidden: {Reason: "manifest unknown", Cause: cluster.CausePull},
		"exited with code 1":                  {Reason: "exited with code 1", ExitCode: new(1)},
		"exited with code 127 " + api.Hidden:  {Reason: "sh: hunter2: not found", ExitCode: new(127)},
		"no room " + api.Hidden:               {Reason: "no room; the last node said: hunter2", Summary: "no room"},
	} {
		if got := redactInstance(api.Instance{Reason: i.Reason, Summary: summaryOf(i)}).Reason; got != want {
			t.Errorf("%q became %q, want %q", i.Reason, got, want)
		}
	}
	event := api.Event{Reason: "Failed", Message: "Instance web failed"}.WithDetail("hunter2")
	if got := redactEvent(event).Message; got != "Instance web failed "+api.Hidden {
		t.Errorf("%q became %q", event.Message, got)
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
