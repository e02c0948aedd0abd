//go:build browser

package journeytest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/web/browsertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// The journey relies on the harness to report faults, and to send a user's input.
func TestFirefoxReportsFaults(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", "script-src 'nonce-1'")
		fmt.Fprintf(w, `<!doctype html><script>1</script><img src="%s">
			<label>Text <textarea>old</textarea></label><button>Log</button>
			<script nonce="1">document.querySelector('button').onclick = e => {
				console.error('trusted', e.isTrusted); alert('opened'); throw Error('thrown')
			}</script>`, other.URL)
	}))
	defer server.Close()

	tab := browsertest.NewFirefoxTab(t)
	tab.Open(server.URL)
	tab.Fill("Text", "pasted\n")
	tab.Press("typed" + browsertest.Enter)
	tab.Wait(`document.querySelector('textarea').value === 'pasted\ntyped\n'`)
	tab.Click("Log")
	var found string
	for _, want := range []string{"Content Security Policy", "foreign request: " + other.URL, "status of 404", "trusted true", "opened", "thrown"} {
		tab.Until("a report of "+want, func() bool {
			found += strings.Join(tab.Problems(), "\n")
			return strings.Contains(found, want)
		})
	}
	tab.Tolerate("") // a fault may be reported twice
}
