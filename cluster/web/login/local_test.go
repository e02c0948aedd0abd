package login

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func serveLocal(t *testing.T, a *apiservertest.API) (*Local, string) {
	site := newSite(t)
	gate := NewLocal(site, a.Client(a.Operator()))
	server := httptest.NewServer(site.Handler(gate.Wrap))
	t.Cleanup(server.Close)
	return gate, server.URL
}

func TestLinkWorksInOneBrowser(t *testing.T) {
	a := apiservertest.New(t)
	gate, base := serveLocal(t, a)
	link := gate.Link()
	first, second := newBrowser(t, base, nil), newBrowser(t, base, nil)
	first.get("/instances").expect(http.StatusUnauthorized, "press Enter")
	first.get(link+"x").expect(http.StatusUnauthorized, "not valid")
	first.do(http.MethodHead, link, nil).expect(http.StatusMethodNotAllowed)
	first.get(link, "Host", "rebound.example").expect(http.StatusMisdirectedRequest)

	first.get(link).expect(http.StatusOK).at("/")
	first.get(link).expect(http.StatusOK).at("/")
	second.get(link).expect(http.StatusUnauthorized, "has been used", "press Enter")
	second.get(gate.Link()).expect(http.StatusOK)

	other, otherBase := serveLocal(t, a)
	first.get(otherBase + "/instances").expect(http.StatusUnauthorized)
	first.get(otherBase + other.Link()).expect(http.StatusOK)
	first.get("/instances").expect(http.StatusOK)
	first.post("/preferences", nil, "Origin", otherBase).expect(http.StatusForbidden)
}

func TestLocalHosts(t *testing.T) {
	gate, base := serveLocal(t, apiservertest.New(t))
	for host, want := range map[string]int{
		"localhost:1234": http.StatusOK, "[::1]:1": http.StatusOK, "LOCALHOST": http.StatusOK,
		"localhost.example.com": http.StatusMisdirectedRequest, "127.0.0.1.example.com:1": http.StatusMisdirectedRequest, "0.0.0.0:1": http.StatusMisdirectedRequest,
	} {
		newBrowser(t, base, nil).get("/instances", "Host", host, "Cookie", "any="+gate.secret).expect(want)
	}
}

func TestFormSurvivesARestartOfCiaoWeb(t *testing.T) {
	_, base := serveLocal(t, apiservertest.New(t))
	newBrowser(t, base, nil).post("/t/blue/create", url.Values{"name": {"typed"}}).expect(http.StatusUnauthorized, `value="typed"`)
}

func TestPortIsBoundOnBothAddressesOrNone(t *testing.T) {
	taken, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("no IPv6:", err)
	}
	defer taken.Close()
	port := taken.Addr().(*net.TCPAddr).Port
	if _, err := ListenLocal(port); err == nil {
		t.Errorf("listens although another program gets http://localhost:%d", port)
	}
}
