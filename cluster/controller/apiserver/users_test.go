package apiserver_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/auth/user"
)

func TestFromInvitationToLogOut(t *testing.T) {
	a := apiservertest.New(t, func(c *user.Config) { c.WebURL = "https://cloud.example" })
	ctx, browser := t.Context(), a.Anonymous().Forwarding("2001:db8::1")
	refused := func(status int, err error) {
		t.Helper()
		if problem, ok := errors.AsType[*api.Problem](err); !ok || problem.Status != status {
			t.Errorf("got %v, want status %d", err, status)
		}
	}
	invited, err := a.Client(a.Operator()).CreateUser(ctx, api.CreateUser{Name: "ann@blue"})
	if err != nil || invited.InvitationURL != "https://cloud.example/invitation/"+invited.Invitation || invited.State != api.UserInvited {
		t.Fatalf("invited %+v, %v", invited, err)
	}
	if whom, err := browser.CheckInvitation(ctx, invited.Invitation); err != nil || whom.User != "ann@blue" {
		t.Errorf("the invitation is for %+v, %v", whom, err)
	}
	const password = "correct horse battery"
	_, err = browser.CreateSession(ctx, api.CreateSession{Name: "ann@blue", Invitation: invited.Invitation, Password: password})
	refused(http.StatusUnprocessableEntity, err)
	session, err := browser.CreateSession(ctx, api.CreateSession{Invitation: invited.Invitation, Password: password})
	if err != nil {
		t.Fatal(err)
	}
	ann := browser.WithToken(session.Token)
	if who, err := ann.Caller(ctx); err != nil || who.Name != "ann@blue" || who.Roles[0].Role != cluster.RoleMember {
		t.Errorf("the caller is %+v, %v", who, err)
	}
	if err := ann.DeleteSession(ctx); err != nil {
		t.Fatal(err)
	}
	_, err = ann.Caller(ctx)
	refused(http.StatusUnauthorized, err)

	for range user.MaxAttempts {
		_, err = browser.CreateSession(ctx, api.CreateSession{Name: "ann@blue", Password: "wrong"})
		refused(http.StatusUnauthorized, err)
	}
	right := api.CreateSession{Name: "ann@blue", Password: password}
	_, err = browser.Forwarding("2001:db8::2").CreateSession(ctx, right)
	refused(http.StatusTooManyRequests, err)
	if _, err = browser.Forwarding("2001:db8:1::1").CreateSession(ctx, right); err != nil {
		t.Errorf("from another network: %v", err)
	}
}

func TestOnlyOwnersWatchUsersAndKeys(t *testing.T) {
	a := apiservertest.New(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	operator := a.Client(a.Operator())
	blue, green := operator.ForTenant("blue"), operator.ForTenant("green")
	owner, member := a.As(cluster.RoleOwner, apiservertest.Blue), a.As(cluster.RoleMember, apiservertest.Blue)
	types := []string{api.ChangeUser, api.ChangeAPIKey, api.ChangeTenant}
	ownerSaw, memberSaw := watching(ctx, t, owner, types...), watching(ctx, t, member, types...)
	made := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	made(operator.CreateUser(ctx, api.CreateUser{Name: "bob"}))
	made(green.UpdateUser(ctx, "bob", api.UpdateUser{Role: cluster.RoleOwner}))
	made(blue.UpdateUser(ctx, "bob", api.UpdateUser{Role: cluster.RoleViewer})) // seen
	made(green.UpdateUser(ctx, "bob", api.UpdateUser{Role: cluster.RoleMember}))
	made(blue.UpdateUser(ctx, "bob", api.UpdateUser{Role: api.RoleNone})) // seen
	made(green.CreateUser(ctx, api.CreateUser{Name: "gus"}))
	made(operator.CreateAPIKey(ctx, api.CreateAPIKey{Name: "root", Role: cluster.RoleOperator}))
	made(blue.CreateAPIKey(ctx, api.CreateAPIKey{Name: "ci"})) // seen
	made(operator.UpdateTenant(ctx, apiservertest.Blue, api.UpdateTenant{PrivilegedContainers: new(true)}))

	if saw := memberSaw(apiservertest.Blue); len(saw) > 0 {
		t.Errorf("a member saw %+v", saw)
	}
	saw := ownerSaw(apiservertest.Blue)
	if len(saw) != 3 || !saw[1].Deleted || saw[2].Type != api.ChangeAPIKey {
		t.Fatalf("an owner saw %+v", saw)
	}
	if text := string(*saw[0].Object) + string(*saw[2].Object); strings.Contains(text, apiservertest.Green) || strings.Contains(text, "ciao_") {
		t.Errorf("an owner saw %s", text)
	}
}
