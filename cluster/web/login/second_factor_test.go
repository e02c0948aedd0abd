package login

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

var shownOnce = regexp.MustCompile(`<code id="secret">([^<]*)<`)

func (s shown) secret() string {
	return shownOnce.FindStringSubmatch(s.expect(http.StatusOK, `id="secret"`).text)[1]
}

// with returns the page's hidden fields, and others given as names and values.
func (s shown) with(fields ...string) url.Values {
	form := s.hidden()
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	return form
}

func TestSecondFactorFromRequirementToReset(t *testing.T) {
	const password, page = "a few unrelated words", "/account/second-factor"
	a := apiservertest.New(t)
	d, owner := daemonOf(t, a.Anonymous()), a.Client(a.Tenant(apiservertest.Blue))
	root, b := d.browser(a.Session("root", cluster.RoleOperator, "")), d.browser("")
	settings := func(required string) {
		form := root.get("/t/blue/settings").with("name", "blue", "bits", "24", "factor", required)
		root.post("/t/blue/settings", form).expect(http.StatusOK, "was saved")
	}
	settings("yes")
	ann := must[api.User](t)(owner.CreateUser(t.Context(), api.CreateUser{Name: "ann", Role: cluster.RoleOwner}))
	form := b.post(api.InvitationPath+ann.Invitation, url.Values{"password": {password}, "again": {password}}).at(page).expect(http.StatusOK, "An operator requires")
	b.get("/t/blue/instances").at(page)
	b.post("/t/blue/new/api-key", url.Values{"name": {"ci"}}).expect(http.StatusForbidden, "needs a second factor")

	b.post(page, form.with("password", "wrong")).expect(http.StatusUnprocessableEntity, "not your current password")
	enrolment := b.post(page, form.with("password", password)).expect(http.StatusOK, "QR code", `autocomplete="one-time-code"`)
	key := enrolment.secret()
	enrolment = b.post(page+"/enable", enrolment.with("otp", "1")).expect(http.StatusUnprocessableEntity, key, "does not match")
	code := must[string](t)(totp.GenerateCode(strings.ReplaceAll(key, " ", ""), time.Now()))
	recovery := strings.Fields(b.post(page+"/enable", enrolment.with("otp", code[:3]+" "+code[3:])).secret())
	b.post(page+"/enable", enrolment.with("otp", code)).expect(http.StatusConflict, "already complete")
	b.get("/").at("/t/blue/")
	b.get("/account").expect(http.StatusOK, "10 recovery codes left")

	b.post("/logout", nil)
	step := b.post("/login", url.Values{"name": {"ann@blue"}, "password": {password}, "next": {"/account"}}).expect(http.StatusOK, `autocomplete="one-time-code"`)
	if strings.Contains(step.text, password) || len(step.Cookies()) > 0 {
		t.Errorf("the second step has the password or a cookie:\n%s", step.text)
	}
	b.post("/login", step.with("challenge", "stale", "otp", code)).expect(http.StatusUnauthorized, "password again", `type="password"`)
	step = b.post("/login", step.with("otp", code)).expect(http.StatusUnauthorized, "already used", `name="otp"`)
	b.post("/login", step.with("otp", recovery[0])).at("/account").expect(http.StatusOK, "9 recovery codes left")
	recovery = strings.Fields(b.post(page, b.get(page+"?do=codes").with("password", password, "otp", recovery[1])).secret())

	link := api.InvitationPath + must[api.User](t)(owner.InviteUser(t.Context(), "ann")).Invitation
	if unsent := b.post(page+"/enable", enrolment.with("otp", code)).expect(http.StatusUnauthorized); strings.Contains(unsent.text, "otpauth") {
		t.Error("the page of an unsent form shows the key")
	}
	b.get(link).expect(http.StatusOK, `name="otp"`)
	b.post(link, url.Values{"password": {password}, "again": {password}}).expect(http.StatusUnauthorized, "has a second factor", `name="otp"`)
	b.post(link, url.Values{"password": {password}, "again": {password}, "otp": {recovery[0]}}).at("/t/blue/")

	root.get("/t/blue/users").expect(http.StatusOK, "Reset the second factor of ann@blue")
	question := root.post("/t/blue/users", url.Values{"id": {ann.ID}, "do": {"reset-factor"}}).expect(http.StatusOK, "--reset-second-factor")
	root.post("/t/blue/users", question.with("confirmed", "yes")).expect(http.StatusOK, "was reset")
	b.get("/account").expect(http.StatusOK, "expired or was revoked")
	settings("")
	b.post("/login", url.Values{"name": {"ann@blue"}, "password": {password}}).at("/t/blue/")

	enrolment = b.post(page, b.get(page).with("password", password))
	code = must[string](t)(totp.GenerateCode(strings.ReplaceAll(enrolment.secret(), " ", ""), time.Now()))
	recovery = strings.Fields(b.post(page+"/enable", enrolment.with("otp", code)).secret())
	b.post(page, b.get(page+"?do=off").with("password", password, "otp", recovery[0])).at("/account").expect(http.StatusOK, "second factor is off")
}
