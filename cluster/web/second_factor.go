package web

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/cluster/web/internal/qrcode"
)

const factorPath = "/account/second-factor"

func (s *Site) secondFactorRoutes() {
	s.page(factorPath, factorForm)
	s.action(factorPath, changeFactor, factorForm)
	s.action(factorPath+"/enable", enableFactor, func(r *request) (page, error) {
		if !errors.Is(r.refusal, cluster.ErrInvalid) { // another code would not help
			return factorForm(r)
		}
		return r.enrolmentPage(r.Value("enrolment"), r.Value("uri"))
	})
}

// NeedsFactor reports whether the caller lacks a second factor that an operator requires.
func (r *request) NeedsFactor() bool { return r.Caller.SecondFactorRequired && !r.Caller.SecondFactor }

// heldBack reports whether a page is closed until the caller has a second factor. The API enforces
// that by withholding roles; failure is the result of identify.
func (r *request) heldBack(failure error) bool {
	open := r.URL.Path == "/account" || r.URL.Path == "/preferences" || strings.HasPrefix(r.URL.Path, factorPath)
	return r.NeedsFactor() && r.Caller.By == cluster.BySession && !open && (len(r.Caller.Roles) == 0 || errors.Is(failure, cluster.ErrPermission))
}

func leadToEnrolment(r *request) error {
	if r.Method != http.MethodGet || live.Requested(r.Request) {
		return access.ErrNeedsFactor
	}
	return r.show(http.StatusSeeOther, page{redirect: factorPath})
}

func (r *request) factorPage(template, title string, data any) page {
	return page{
		template: template,
		Title:    title,
		Crumbs:   []link{{Title: "Account", Path: "/account"}},
		Command:  r.command("whoami"),
		Assets:   []string{"second-factor.css"},
		Data:     data,
	}
}

// factorChange is a form that asks for the password, and for a code if the user has a factor.
type factorChange struct{ Do, Title, Text, Button string }

var (
	factorSetUp = factorChange{"enrol", "Set up a second factor",
		"Logging in will need your password and a code from an authenticator app on your phone, or from a password manager.", "Continue"}
	factorChanges = []factorChange{
		{"enrol", "Replace your authenticator app", "Your present app and recovery codes work until you have entered a code from the new app.", "Continue"},
		{"codes", "Renew your recovery codes", "Your present recovery codes stop working.", "Renew recovery codes"},
		{"off", "Turn off your second factor", "Your password alone will log you in. Your app's key and your recovery codes stop working.", "Turn off"},
	}
)

func factorForm(r *request) (page, error) {
	if !r.hasPassword() {
		return page{redirect: "/account"}, nil
	}
	change := factorSetUp
	if r.Caller.SecondFactor {
		i := slices.IndexFunc(factorChanges, func(c factorChange) bool { return c.Do == r.Value("do") })
		if i < 0 && r.Problem == nil {
			return page{redirect: "/account"}, nil
		} else if i < 0 {
			return showAccount(r)
		}
		change = factorChanges[i]
	}
	return r.factorPage("second-factor.html", change.Title, change), nil
}

func changeFactor(r *request) (outcome, error) {
	proof := api.FactorProof{Password: r.PostForm.Get("password"), Code: r.PostForm.Get("otp")}
	if proof.Password == "" {
		return outcome{}, invalid("enter your password")
	}
	switch r.Value("do") {
	case "enrol":
		enrolment, err := r.Client.StartEnrolment(r.Context(), proof)
		if err != nil {
			return outcome{}, err
		}
		p, err := r.enrolmentPage(enrolment.Token, enrolment.URI)
		return outcome{show: &p}, err
	case "codes":
		renewed, err := r.Client.RenewRecoveryCodes(r.Context(), proof)
		return r.showRecoveryCodes(renewed, "Your previous recovery codes no longer work.", "/account"), err
	case "off":
		return outcome{to: "/account", notice: "Your second factor is off."}, r.Client.DisableSecondFactor(r.Context(), proof)
	}
	return outcome{}, invalid("the form names no action; reload the page and try again")
}

// enrolmentPage shows a new key. Its form returns the URI, so that the server keeps nothing and can
// still show the key again after a wrong code.
func (r *request) enrolmentPage(token, uri string) (page, error) {
	parsed, err := url.Parse(uri)
	if err != nil {
		return page{}, err
	}
	var groups []string
	for group := range slices.Chunk([]rune(parsed.Query().Get("secret")), 4) {
		groups = append(groups, string(group))
	}
	code, err := qrcode.Encode(uri)
	return r.factorPage("second-factor-key.html", "Add the key to your app", struct {
		Token, URI, Key string
		QR              qrcode.Code
	}{token, uri, strings.Join(groups, " "), code}), err
}

func enableFactor(r *request) (outcome, error) {
	if r.text("otp") == "" {
		return outcome{}, invalid("enter the code that your app shows")
	}
	recovery, err := r.Client.EnableSecondFactor(r.Context(), api.EnableSecondFactor{Enrolment: r.Value("enrolment"), Code: r.text("otp")})
	next := "/account"
	if r.NeedsFactor() {
		next = "/"
	}
	return r.showRecoveryCodes(recovery, "Your second factor is on, and your other sessions have ended.", next), err
}

// showRecoveryCodes answers with the codes. A redirect would have to keep them.
func (r *request) showRecoveryCodes(recovery api.RecoveryCodes, result, next string) outcome {
	p := r.factorPage("recovery-codes.html", "Recovery codes", struct{ Codes, Result, Next string }{strings.Join(recovery.Codes, "\n"), result, next})
	return outcome{show: &p}
}

// resetFactor handles a button in the list of users.
func resetFactor(r *request, user api.User) (outcome, error) {
	if !r.confirmed() {
		return r.confirm(confirmation{
			Title: "Reset the second factor of " + user.Name + "?",
			Text: "Its key, its recovery codes and all sessions end at once. Whoever has the password can then log in and set up a new one, " +
				"so make sure that it is the user who asks.",
			Button:  "Reset second factor",
			Cancel:  r.Back(r.Path("users")),
			Command: r.command("update", "user", user.Name, "--reset-second-factor"),
		})
	}
	_, err := r.Client.ResetSecondFactor(r.Context(), user.ID)
	return outcome{to: r.Back(r.Path("users")), notice: "The second factor of " + user.Name + " was reset."}, err
}
