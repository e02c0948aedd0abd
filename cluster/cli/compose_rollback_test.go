package cli_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/node/driver/simulate"
)

func TestComposeRollback(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	const text = "name: shop\nservices:\n  web: {image: 'web:1'}\n"
	enterProject(t, "checkout", text)
	says(t, 3, "compose rollback", "project shop has no stored versions")
	says(t, 0, "compose up")
	rewrite(t, text+"  db: {image: '"+simulate.AbsentImage+"'}\n")
	says(t, 4, "compose up", "run `ciao compose rollback --to 1`\n$")

	rewrite(t, text+"oops: [")
	says(t, 0, "compose rollback --list", `\n2 +failed .*\n1 +deployed `)
	says(t, 2, "compose rollback --to last", "--list shows them")
	says(t, 3, "compose rollback --to 7", "does not keep version 7")
	says(t, 0, "compose rollback --dry-run", "from version 2 back to version 1", `shop-db +obsolete`)
	says(t, 4, "compose rollback", "nothing was changed", "--yes")
	says(t, 0, "compose rollback --yes", `shop-db +obsolete.*\nweb +unchanged +running`)
	chdir(t, t.TempDir())
	says(t, 0, "compose -p shop rollback --list", `\n3 +deployed `)

	proxied(t, a, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/versions") {
			r.Method = http.MethodPut // an older controller has only POST at this path
		}
		next.ServeHTTP(w, r)
	})
	says(t, 2, "compose -p shop rollback", "too old for earlier versions")
}
