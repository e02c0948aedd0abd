package apiserver_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

func TestSecondFactorThroughTheAPI(t *testing.T) {
	const password = "correct horse battery"
	a := apiservertest.New(t)
	ctx, browser, operator := t.Context(), a.Anonymous(), a.Client(a.Operator())
	invited := sure(operator.CreateUser(ctx, api.CreateUser{Name: "ann@blue"}))(t)
	ann := browser.WithToken(sure(browser.CreateSession(ctx, api.CreateSession{Invitation: invited.Invitation, Password: password}))(t).Token)
	enrolment := sure(ann.StartEnrolment(ctx, api.FactorProof{Password: password}))(t)
	now := time.Now()
	first, next := sure(totp.GenerateCode(enrolment.Key, now))(t), sure(totp.GenerateCode(enrolment.Key, now.Add(30*time.Second)))(t)
	recovery := sure(ann.EnableSecondFactor(ctx, api.EnableSecondFactor{Enrolment: enrolment.Token, Code: first}))(t).Codes
	var backup bytes.Buffer
	sure(backup.ReadFrom(a.Get(a.Operator(), api.Version+"/store/snapshot").Body))(t)

	challengeOf := func(request api.CreateSession) string {
		t.Helper()
		_, err := browser.CreateSession(ctx, request)
		problem, ok := errors.AsType[*api.Problem](err)
		if !ok || problem.Status != http.StatusUnauthorized {
			t.Fatalf("got %v, want status 401", err)
		}
		return problem.Challenge
	}
	if challengeOf(api.CreateSession{Name: "ann@blue", Password: "wrong"}) != "" {
		t.Error("a wrong password gets a challenge")
	}
	challenge := challengeOf(api.CreateSession{Name: "ann@blue", Password: password})
	challenge = challengeOf(api.CreateSession{Challenge: challenge, Code: first})
	sure(browser.CreateSession(ctx, api.CreateSession{Challenge: challenge, Code: recovery[0]}))(t)
	if next != first { // they are equal once in a million times
		sure(browser.CreateSession(ctx, api.CreateSession{Name: "ann@blue", Password: password, Code: next}))(t)
	}
	who, listed := sure(ann.Caller(ctx))(t), sure(operator.Users(ctx))(t)
	if !who.SecondFactor || who.RecoveryCodes != 9 || listed[0].SecondFactor != api.FactorOn {
		t.Errorf("the caller is %+v, and the list %+v", who, listed)
	}
	if reset := sure(operator.ResetSecondFactor(ctx, "ann@blue"))(t); reset.SecondFactor != api.FactorOff {
		t.Errorf("after a reset: %+v", reset)
	}

	var page api.List[api.AuditRecord]
	sure(0, json.NewDecoder(a.Get(a.Tenant(apiservertest.Blue), api.Version+"/audit").Body).Decode(&page))(t)
	var records []string
	for _, r := range page.Items {
		records = append(records, strings.Join(strings.Fields(strings.Join([]string{r.User, r.Operation, r.Object, r.Options, r.Result, r.Reason}, " ")), " "))
	}
	for _, want := range []string{
		"ann@blue enable-second-factor ok",
		"ann@blue create-session refused code-required",
		"ann@blue create-session refused wrong-code",
		"ann@blue create-session recovery-code ok",
		"root reset-second-factor ann@blue ok",
	} {
		if !slices.Contains(records, want) {
			t.Errorf("blue's audit log lacks %q: %q", want, records)
		}
	}
	visible := string(sure(json.Marshal([]any{who, listed, page}))(t)) + backup.String()
	for _, text := range append(recovery, enrolment.Key, challenge) {
		if strings.Contains(visible, text) || !strings.Contains(visible, `"factor":{"sealed"`) {
			t.Fatalf("the API or a backup has %s, or the backup has no factor", text)
		}
	}
}

func TestRequiredSecondFactorClosesEveryRoute(t *testing.T) {
	a := apiservertest.New(t, func(c *user.Config) { c.RequireSecondFactor = true })
	token := a.Session("root", cluster.RoleOperator, "")
	session := newProber(t, a, "", token)
	for _, r := range routesOf(t, a) {
		if r.level == "anonymous" || r.level == "authenticated" {
			continue
		}
		if response, text := session.call(r, "blue", "blue"); response.StatusCode != http.StatusForbidden || !strings.Contains(text, "needs a second factor") {
			t.Errorf("%s: %s %.200s", r, response.Status, text)
		}
	}
	who := sure(a.Anonymous().WithToken(token).Caller(t.Context()))(t)
	certificate := newProber(t, a, a.User(certs.User("root", "user:"+who.User)), "")
	for path, refused := range map[string]bool{"/api-keys": true, "/certificates": true, "/tokens": true, "/tenants": false} {
		if _, text := certificate.send(http.MethodPost, api.Version+path, "{}"); strings.Contains(text, "needs a second factor") != refused {
			t.Errorf("POST %s with the user's certificate: %s", path, text)
		}
	}
}

func TestTenantRequiresASecondFactor(t *testing.T) {
	a := apiservertest.New(t)
	ctx, operator, bob := t.Context(), a.Client(a.Operator()), a.Anonymous().WithToken(a.Session("bob", "", ""))
	for _, tenant := range []string{"blue", "green"} {
		if granted := sure(operator.ForTenant(tenant).UpdateUser(ctx, "bob", api.UpdateUser{Role: cluster.RoleOwner}))(t); granted.SecondFactor != "" {
			t.Errorf("a tenant learns that the second factor of a user of the cluster is %s", granted.SecondFactor)
		}
	}
	sure(operator.UpdateTenant(ctx, "blue", api.UpdateTenant{RequireSecondFactor: new(true)}))(t)
	if _, err := bob.ForTenant("blue").APIKeys(ctx); err == nil || !strings.HasSuffix(access.ErrNeedsFactor.Error(), err.Error()) {
		t.Errorf("in blue: %v", err)
	}
	if _, err := bob.ForTenant("red").APIKeys(ctx); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("in another tenant: %v", err)
	}
	_, err := bob.ForTenant("green").APIKeys(ctx)
	require.NoError(t, err)
}
