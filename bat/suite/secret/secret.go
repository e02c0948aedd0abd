// Package secret tests secrets.
package secret

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
)

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "secret", Summary: "values that only instances can read", Tests: []bat.Test{{
		Name:        "Delivery",
		Summary:     "An instance reads its tenant's secret, and nothing else shows it.",
		Description: "Two tenants store a secret of the same name. A container reads one, and again after a rotation and a restart.",
		Expected:    "It reads its own tenant's newest value. The secret cannot be deleted while in use, and no list, event or audit record has a value.",
		Run:         delivery,
	}}}
}

func delivery(ctx context.Context, t *bat.T) {
	tenant, other := t.Tenant(ctx), t.Tenant(ctx)
	first, second := rand.Text(), rand.Text()
	_, err := tenant.API.CreateSecret(ctx, "db_password", []byte(first))
	t.Need(err, "create a secret")
	_, err = other.API.CreateSecret(ctx, "db_password", []byte(rand.Text()))
	t.Need(err, "create another tenant's secret of that name")

	workload := t.Cluster.Sleeper("reader")
	workload.Secrets, workload.User = []string{"db_password"}, "1234"
	reader := tenant.Launch(ctx, workload, "reader")
	reads := func(want string) {
		said, err := tenant.Shell(ctx, reader, "cat "+cluster.SecretsDirectory+"/db_password")
		t.Need(err, "read the secret")
		if said.Out != want {
			t.Errorf("the instance reads %q, want %q: %s", said.Out, want, said.Err)
		}
	}
	reads(first)
	_, err = tenant.API.UpdateSecret(ctx, "db_password", []byte(second))
	t.Need(err, "rotate the secret")
	reader = tenant.Start(ctx, tenant.Stop(ctx, reader))
	reads(second)

	if err := tenant.API.DeleteSecret(ctx, "db_password"); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("deleting a secret in use: got %v, want a conflict", err)
	}
	for _, what := range []string{"secrets", "instances", "events", "audit"} {
		printed := t.Ciao(ctx, tenant.ID, "list", what, "-o", "json").Works(t, "list "+what).Out
		if strings.Contains(printed, first) || strings.Contains(printed, second) {
			t.Errorf("`ciao list %s` shows a secret's value", what)
		}
	}
}
