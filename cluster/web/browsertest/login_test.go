//go:build browser

package browsertest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/login"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/wait"
)

// It uses HTTPS, because the browser enforces the cookie's __Host- prefix and Secure attribute.
func TestInvitationLogOutAndLogIn(t *testing.T) {
	t.Parallel()
	const password = "correct horse battery staple"
	c, owner := withInstances(t, 1)
	server := httptest.NewUnstartedServer(nil)
	base := "https://" + server.Listener.Addr().String()
	gate, err := login.NewSessions(c.Site, login.Config{Web: config.Web{URL: base}, Client: c.Anonymous()})
	require.NoError(t, err)
	tab, site := NewTab(t), c.Site.Handler(gate.Wrap)
	server.EnableHTTP2 = true
	server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		site.ServeHTTP(w, r)
		// The log-out's response stays buffered until the page's stream has ended with the session.
		// The page must still follow the redirect, and not reload.
		for r.URL.Path == "/logout" && tab.Streams() > 0 && wait.Sleep(r.Context(), 25*time.Millisecond) == nil {
		}
	})
	server.StartTLS()
	t.Cleanup(server.Close)
	ann, err := owner.Client.CreateUser(t.Context(), api.CreateUser{Name: "ann"})
	require.NoError(t, err)

	tab.Open(base + api.InvitationPath + ann.Invitation)
	tab.check("invitation")
	tab.Fill("Password", password)
	tab.Fill("Repeat the password", password)
	tab.Click("Set password and log in")
	tab.Click("Account of ann@blue")
	if cookies := Eval[string](tab, "document.cookie"); cookies != "" {
		t.Errorf("scripts can read the cookie %s", cookies)
	}
	tab.Until("the stream opens", func() bool { return tab.Streams() == 1 })
	tab.Click("Log out")
	tab.WaitText("You have logged out")

	tab.Tolerate("status of 401")
	tab.Open(base + "/t/blue/instances/web")
	tab.Fill("Name", "ann@blue")
	tab.Fill("Password", "wrong")
	tab.Click("Log in")
	tab.Wait("document.querySelector('#problem') && document.activeElement.name === 'password'")
	tab.check("login")
	tab.Paste(password)
	tab.Press(Enter)
	tab.Wait("location.pathname === '/t/blue/instances/web'")

	// An open page notices that its session has been revoked.
	tab.Until("the stream opens", func() bool { return tab.Streams() == 1 })
	require.NoError(t, owner.Client.DeleteUser(t.Context(), ann.ID))
	tab.WaitText("Your session has expired or was revoked")
}

// The browser comes to the link from another site here, so a SameSite=Strict cookie would fail.
func TestLinkOfCiaoWeb(t *testing.T) {
	t.Parallel()
	c, _ := withInstances(t, 1)
	gate := login.NewLocal(c.Site, c.Client(c.Tenant(apiservertest.Blue)))
	server := httptest.NewServer(c.Site.Handler(gate.Wrap))
	t.Cleanup(server.Close)
	base := strings.Replace(server.URL, "127.0.0.1", "localhost", 1)
	tab := NewTab(t)
	tab.Tolerate("status of 401")
	tab.Open(base)
	tab.WaitText("Open the link from your terminal")
	tab.check("link-needed")
	tab.Open(serve(t, "", `<a href="`+base+gate.Link()+`">Open</a>`))
	tab.Click("Open")
	tab.Wait("location.pathname === '/t/blue/'")
}
