package apiserver

import (
	"fmt"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/crosssite"
)

// ownPagesOnly refuses cross-site requests, for which a browser would present its user's
// certificate too. It runs before anything else looks at a request.
func ownPagesOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if crosssite.Forged(r) {
			writeProblem(w, api.ProblemOf(fmt.Errorf("%w: cross-site requests are not allowed; open the cluster's own address instead", cluster.ErrPermission)))
			return
		}
		next.ServeHTTP(w, r)
	})
}
