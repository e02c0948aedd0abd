//go:build browser

package browsertest

//test:tier push

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestMain(m *testing.M) { Main(m) }

// The other tests mostly assert that the harness reports nothing, so it must be able to report.
func TestHarnessReportsFaults(t *testing.T) {
	t.Parallel()
	other := serve(t, "", "")
	tab := NewTab(t)
	tab.Open(serve(t, "script-src 'nonce-1'", fmt.Sprintf(`<!doctype html><script>1</script>
		<img src="%s"><p style="width: 400px">wide</p>
		<button>Log</button><label>Name <input></label>
		<div style="width: 20px; overflow: auto"><button>Clipped</button></div><nav id="sidebar"><p style="height: 700px"></nav>
		<script nonce="1">document.querySelector('button').onclick = () => { console.error('logged'); alert('opened'); throw Error('thrown') }</script>`, other)))
	tab.Click("Log")
	tab.TabTo("Name")
	tab.View(Phone)
	found := strings.Join(append(tab.Axe(), tab.Overflow(), tab.Clipped(), tab.MenuOverflow()), "\n")
	found += strings.Join(tab.Problems(), "\n")
	for _, want := range []string{"Content Security Policy", "foreign request: " + other, "logged", "opened", "thrown", "image-alt", ">wide<", "cut off: <button>Clipped", "the menu needs"} {
		if !strings.Contains(found, want) {
			t.Errorf("%q is not reported:\n%s", want, found)
		}
	}
}

// serve serves one page on a port of its own, and returns its URL.
func serve(t *testing.T, policy, page string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", policy)
		io.WriteString(w, page)
	}))
	t.Cleanup(server.Close)
	return server.URL
}
