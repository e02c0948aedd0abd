package service

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

func TestRollbackReportsAChangeOfSecurityGroups(t *testing.T) {
	inWorld(t, func(w *world) {
		w.must(func(tx store.Tx) error {
			return state.SecurityGroups.Add(tx, cluster.SecurityGroup{ID: uuid.NewString(), Tenant: tenant, Name: "shut"})
		})
		shut := func(image string) cluster.WorkloadSpec {
			spec := container(image, stopFirst)
			spec.SecurityGroups = []string{"shut"}
			return spec
		}
		const change = "changes its security groups from shut to none"
		w.deploy(complete, container("v1", stopFirst), 1)
		w.deploy(rolledBack, shut("broken"), 1)
		if reason := StatusOf(w.db.Latest(), w.service()).Reason; !strings.Contains(reason, change) {
			t.Errorf("after an automatic rollback, the reason is %q", reason)
		}

		w.deploy(complete, shut("v2"), 1)
		w.deploy(rolledBack, shut("broken"), 1)
		if reason := w.service().Rollout.Reason; strings.Contains(reason, "security groups") {
			t.Errorf("the groups stay, and the reason is %q", reason)
		}

		w.ok(w.rollBackTo(1))
		told := func(e cluster.Event) bool { return strings.HasSuffix(e.Message, "on request. That "+change+".") }
		if !slices.ContainsFunc(slices.Collect(state.AllEvents(w.db.Latest())), told) {
			t.Error("the event of a requested rollback does not name the groups")
		}
	})
}
