package apiserver_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// wantAudit compares the records that a client may read, oldest first, and checks that none of them
// has a secret.
func wantAudit(t *testing.T, c *client.Client, want []string, secrets ...string) []api.AuditRecord {
	t.Helper()
	page, err := c.Audit(t.Context(), client.AuditFilter{})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range slices.Backward(page.Items) {
		line := fmt.Sprint(r.TenantName, ": ", r.User, " ", r.Operation, " ", nouns.AuditValues["object"](r), " ", r.Result, " ", r.Reason)
		got = append(got, strings.Join(strings.Fields(line), " "))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("audit log (-want +got):\n%s", diff)
	}
	text, _ := json.Marshal(page)
	for _, secret := range secrets {
		if strings.Contains(string(text), secret) {
			t.Errorf("the audit log has the secret %q: %s", secret, text)
		}
	}
	return page.Items
}

func TestAuditRecordsChangesStreamsAndRefusals(t *testing.T) {
	a, ctx := apiservertest.NewCluster(t), t.Context()
	blue := running(t, a).Forwarding("198.51.100.7")
	green, root := a.Client(a.User(certs.User("gus", apiservertest.Green))), a.Client(a.Operator())
	instances, _ := blue.Instances(ctx, client.InstanceFilter{})
	name, workload := instances[0].Name, instances[0].Workload

	wrong := sleeper("wrong")
	wrong.Environment = map[string]string{"bad=hunter2": "hunter2"}
	blue.CreateWorkload(ctx, wrong)
	blue.CreateInstances(ctx, api.CreateInstances{Workload: workload, Name: "many", Count: 3})
	blue.Logs(ctx, instances[0].ID, client.Logs{}, io.Discard)
	exec(t, blue, name, "", "echo", "hunter2")
	blue.Instance(ctx, "missing")
	blue.Names(ctx, []string{instances[0].ID})
	blue.Nodes(ctx, "")
	green.ForTenant("blue").DeleteInstance(ctx, instances[0].ID)
	green.ForTenant("blue").Audit(ctx, client.AuditFilter{})
	a.Client(a.Daemon()).ForTenant("blue").DeleteInstance(ctx, name)
	root.Snapshot(ctx, io.Discard)

	ofBlue := []string{
		"blue: someone create-workload " + workload + " ok",
		"blue: someone create-instances " + name + " ok",
		"blue: someone create-workload wrong failed invalid",
		"blue: someone create-instances many-1 and 2 more ok",
		"blue: someone read-logs " + name + " ok",
		"blue: someone exec " + name + " ok",
		"blue: someone list-nodes refused not-permitted",
	}
	newest := wantAudit(t, blue, ofBlue)[0]
	if peer, _ := netip.ParseAddr(newest.Address); !peer.IsLoopback() || newest.Forwarded != "198.51.100.7" || newest.By != cluster.ByCertificate || newest.Credential == "" {
		t.Errorf("origin and credential of %+v", newest)
	}
	wantAudit(t, root, append(ofBlue,
		"green: gus delete-instance "+instances[0].ID+" refused not-found",
		"green: gus list-audit refused not-found",
		": delete-instance "+name+" refused unauthenticated",
		": root get-snapshot ok",
	), "hunter2")
}

func TestAuditOfOperatorGoesToTheObjectsTenant(t *testing.T) {
	a, ctx := apiservertest.New(t), t.Context()
	root := a.Client(a.Operator())
	forBlue := root.ForTenant("blue")
	public := sleeper("shared")
	public.Visibility = cluster.Public
	own, err := forBlue.CreateWorkload(ctx, sleeper("own"))
	token, tokenErr := forBlue.CreateToken(ctx, api.CreateToken{})
	err = errors.Join(err, tokenErr,
		root.DeleteWorkload(ctx, own.ID),
		second(forBlue.CreateWorkload(ctx, public)),
		second(root.UpdateQuota(ctx, apiservertest.Blue, api.UpdateQuota{Limits: map[string]string{"instances": "5"}})),
		root.DeleteTenant(ctx, apiservertest.Green))
	if err != nil {
		t.Fatal(err)
	}
	root.DeleteImage(ctx, token.Token) // pasted in the wrong place
	wantAudit(t, root, []string{
		"blue: root create-workload own ok",
		": root create-token " + token.ID + " ok",
		"blue: root delete-workload own ok",
		": root create-workload shared ok",
		"blue: root update-quota blue ok",
		": root delete-tenant green ok",
		": root delete-image failed not-found",
	}, token.Token)
}

func TestAuditOfLogInsAndCredentials(t *testing.T) {
	a, ctx := apiservertest.New(t), t.Context()
	root := a.Client(a.Operator())
	const password = "correct-horse-battery"
	ann, err := root.CreateUser(ctx, api.CreateUser{Name: "ann@blue", Role: cluster.RoleOwner})
	session, loginErr := root.CreateSession(ctx, api.CreateSession{Invitation: ann.Invitation, Password: password})
	asAnn := root.WithToken(session.Token)
	key, keyErr := asAnn.CreateAPIKey(ctx, api.CreateAPIKey{Name: "ci", Role: cluster.RoleViewer})
	if err := errors.Join(err, loginErr, keyErr); err != nil {
		t.Fatal(err)
	}
	root.CreateSession(ctx, api.CreateSession{Name: "ann@blue", Password: password + "?"})
	root.CreateSession(ctx, api.CreateSession{Name: password, Password: "ann@blue"})
	root.WithToken(key.Key).Audit(ctx, client.AuditFilter{})
	asAnn.DeleteAPIKey(ctx, key.Key)
	asAnn.DeleteSession(ctx)
	root.DeleteAPIKey(ctx, "ci")
	root.DeleteUser(ctx, ann.ID)
	wantAudit(t, root, []string{
		"blue: root create-user ann@blue (role owner) ok",
		"blue: ann@blue create-session ok",
		"blue: ann@blue create-api-key ci (role viewer) ok",
		"blue: ann@blue create-session refused unauthenticated",
		": create-session refused unauthenticated",
		"blue: api-key/ci list-audit refused not-permitted",
		"blue: ann@blue delete-api-key failed not-found",
		"blue: ann@blue delete-session ok",
		"blue: root delete-api-key ci ok",
		"blue: root delete-user ann@blue ok",
	}, password, ann.Invitation, session.Token, key.Key)
}

func TestAuditNamesAllThatIsDestroyed(t *testing.T) {
	a, ctx := apiservertest.NewCluster(t), t.Context()
	blue, root := running(t, a), a.Client(a.Operator())
	web, err := blue.Instance(ctx, "web")
	a.AddNode()
	err = errors.Join(err,
		second(blue.CreateInstances(ctx, api.CreateInstances{Workload: web.Workload, Name: "db", Count: 3, Labels: map[string]string{"tier": "back"}})),
		second(blue.DeleteMatchingInstances(ctx, client.InstanceFilter{Labels: []string{"tier=back"}}, "db")),
		second(root.EvacuateNodeDiscardingData(ctx, web.Node)))
	if err != nil {
		t.Fatal(err)
	}
	for search, want := range map[string]string{
		"delete db-2":  `^someone db-2 and 2 more \(--all --label tier=back --search db\)$`,
		"evacuate web": `^root web.* \(--discard-data\)$`,
	} {
		page, err := blue.Audit(ctx, client.AuditFilter{Search: search})
		if err != nil || len(page.Items) != 1 || !regexp.MustCompile(want).MatchString(page.Items[0].User+" "+nouns.AuditObject(page.Items[0])) {
			t.Errorf("%s: %+v, %v; want %s", search, page.Items, err, want)
		}
	}
}

func TestAuditNamesCredentialsThatNoLongerWork(t *testing.T) {
	a, ctx := apiservertest.New(t), t.Context()
	root := a.Client(a.Operator())
	ann, bob := a.Client(a.User(certs.User("ann", apiservertest.Blue))), a.Client(a.User(certs.User("bob", apiservertest.Blue)))
	deleted, err := ann.CreateAPIKey(ctx, api.CreateAPIKey{Name: "deleted"})
	disabled, otherErr := bob.CreateAPIKey(ctx, api.CreateAPIKey{Name: "disabled"})
	err = errors.Join(err, otherErr, ann.DeleteAPIKey(ctx, "deleted"),
		second(root.RevokeCertificates(ctx, api.RevokeCertificates{Refs: []string{"bob", "ann"}})))
	foreign, otherErr := certs.NewAuthority("foreign", time.Hour)
	if err := errors.Join(err, otherErr); err != nil {
		t.Fatal(err)
	}
	forged := a.Client(a.UserOf(foreign, certs.User("ann", apiservertest.Blue)))
	for _, c := range []*client.Client{root.WithToken(deleted.Key), root.WithToken(disabled.Key), bob, root.WithToken(deleted.Key + "x"), forged} {
		c.ForTenant("green").Workloads(ctx)
	}
	wantAudit(t, a.Client(a.Tenant(apiservertest.Blue)), []string{
		"blue: ann create-api-key deleted ok",
		"blue: bob create-api-key disabled ok",
		"blue: ann delete-api-key deleted ok",
		"blue: root revoke-certificates ann and 1 more ok",
		"blue: api-key/deleted list-workloads refused unauthenticated",
		"blue: api-key/disabled list-workloads refused unauthenticated",
		"blue: bob list-workloads refused unauthenticated",
	}, deleted.Key)
}

func TestWatchTellsOfAuditRecords(t *testing.T) {
	a := apiservertest.New(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	blue, green := a.Client(a.Tenant(apiservertest.Blue)), a.Client(a.Tenant(apiservertest.Green))
	until, ofGreen := watching(ctx, t, blue, api.ChangeAudit), watching(ctx, t, green, api.ChangeAudit)
	green.DeleteImage(ctx, "none")
	ofGreen(wantAudit(t, green, []string{"green: someone delete-image none failed not-found"})[0].ID)
	blue.DeleteImage(ctx, "none")
	own := wantAudit(t, blue, []string{"blue: someone delete-image none failed not-found"})
	if changes := until(own[0].ID); len(changes) > 0 {
		t.Errorf("blue was told of %+v", changes)
	}
}

func TestAuditNamesTheFlagsThatGiveUpData(t *testing.T) {
	a, ctx := apiservertest.New(t), t.Context()
	blue := a.Client(a.Tenant(apiservertest.Blue))
	blue.RollBackVolume(ctx, "data", api.Rollback{Retry: true, Discard: true})
	blue.UpdateRepository(ctx, "offsite", api.UpdateRepository{TakeOver: true, RepositorySettings: api.RepositorySettings{Keep: &cluster.Retention{Last: 1}}})
	var got []string
	for _, r := range sure(blue.Audit(ctx, client.AuditFilter{}))(t).Items {
		got = append(got, r.Options)
	}
	if want := []string{"--keep --take-over", "--retry --discard"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
