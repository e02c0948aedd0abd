package cli_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

func TestSource(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	var old atomic.Bool
	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if old.Load() { // an older controller lacks the routes
			r.URL.Path = strings.Replace(r.URL.Path, "/sources", "/unknown", 1)
		}
		next.ServeHTTP(w, r)
	})
	const text = "services: {web: {image: web, secrets: [key]}}\nsecrets: {key: {environment: SHOP_KEY}}\n"
	enterProject(t, "shop", text)
	old.Store(true)
	says(t, 0, "compose up", `web +created`)
	says(t, 0, "list projects", `shop +ready`)
	says(t, 2, "source shop", `too old`)
	old.Store(false)

	says(t, 3, "source shop", `not found`)
	says(t, 0, "compose up", `web +unchanged`)
	says(t, 0, "source shop", `^==> compose.yaml <==\nservices: .*\n\n==> variables <==\nSHOP_KEY=<withheld>\n$`)
	if got := works(t, "source", "shop", "compose.yaml"); got != text {
		t.Errorf("the stored file is %q", got)
	}
	says(t, 3, "source shop .env", `not found`)
	says(t, 0, "list sources", `shop +1 +compose +deployed`)
	says(t, 0, "delete source shop")
	says(t, 0, "compose up", `web +unchanged`)
	says(t, 0, "compose down -v")
	says(t, 0, "list projects -f {{.name}}", `^$`)
}
