package apiserver

import (
	"fmt"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// ownPagesOnly refuses what a page of another site has a browser ask for: the browser shows its
// user's certificate for that, too. It judges every request before anything else is done about it.
// Programs that are no browsers do not say where they come from, and pass.
func ownPagesOnly(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if protection.Check(asChange(r)) != nil {
			writeProblem(w, api.ProblemOf(fmt.Errorf("%w: cross-site requests are not allowed; open the cluster's own address instead", cluster.ErrPermission)))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// asChange has the library judge a request as one that changes something. It would let every GET
// pass, and some of ours execute commands. Only a link to something to read may be followed from
// anywhere.
func asChange(r *http.Request) *http.Request {
	if r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Upgrade") == "" {
		return r
	}
	change := *r
	change.Method = http.MethodPost
	return &change
}
