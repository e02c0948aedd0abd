//go:build browser

package browsertest

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/web/login"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// A crawl cannot reach these pages, because they follow a password.
func TestPagesOfASecondFactor(t *testing.T) {
	require.Slow(t) // package login tests the same steps without a browser
	t.Parallel()
	const password = "correct horse battery staple"
	c := webtest.New(t)
	server := httptest.NewUnstartedServer(nil)
	base := "https://" + server.Listener.Addr().String()
	gate, err := login.NewSessions(c.Site, login.Config{Web: config.Web{URL: base}, Client: c.Anonymous()})
	require.NoError(t, err)
	server.Config.Handler, server.EnableHTTP2 = c.Site.Handler(gate.Wrap), true
	server.StartTLS()
	t.Cleanup(server.Close)
	tab, operator := NewTab(t), c.Client(c.Operator())
	ann, err := operator.CreateUser(t.Context(), api.CreateUser{Name: "ann@blue", Role: cluster.RoleOwner})
	require.NoError(t, err)
	_, err = operator.UpdateTenant(t.Context(), "blue", api.UpdateTenant{RequireSecondFactor: new(true)})
	require.NoError(t, err)
	secret := func() string { return Eval[string](tab, "document.querySelector('#secret').textContent") }

	tab.Open(base + api.InvitationPath + ann.Invitation)
	tab.Fill("Password", password)
	tab.Fill("Repeat the password", password)
	tab.Click("Set password and log in")
	tab.WaitText("An operator requires a second factor")
	tab.check("second-factor-required")
	tab.Fill("Your password", password)
	tab.Click("Continue")
	tab.WaitText("Scan the QR code")
	tab.check("second-factor-key")
	code, err := totp.GenerateCode(strings.ReplaceAll(secret(), " ", ""), time.Now())
	require.NoError(t, err)
	tab.Fill("Code", code)
	tab.Click("Turn on")
	tab.WaitText("Save these codes")
	tab.check("second-factor-recovery-codes")
	recovery := strings.Fields(secret())

	tab.Click("Account of ann@blue")
	tab.Click("Log out")
	tab.WaitText("You have logged out")
	tab.Open(base + "/account")
	tab.Fill("Name", "ann@blue")
	tab.Fill("Password", password)
	tab.Click("Log in")
	tab.Wait("document.activeElement.name === 'otp'")
	tab.check("second-factor-login")
	tab.Paste(recovery[0])
	tab.Press(Enter)
	tab.WaitText("9 recovery codes left")
	tab.check("second-factor-account")
	tab.Click("Renew recovery codes…")
	tab.WaitText("Your present recovery codes stop working")
	tab.check("second-factor-renew")

	c.AddUserWithFactor("olga", ann.Tenant)
	_, err = operator.CreateUser(t.Context(), api.CreateUser{Name: "maximilian"})
	require.NoError(t, err)
	_, err = operator.ForTenant("blue").UpdateUser(t.Context(), "maximilian", api.UpdateUser{Role: cluster.RoleViewer})
	require.NoError(t, err)
	tab.Open(base + "/t/blue/users")
	tab.check("second-factor-users")
}
