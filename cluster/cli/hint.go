package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const lookupTimeout = terminal.LookupTimeout

// hinted is an error that has its hint already.
type hinted struct{ error }

func (h hinted) Unwrap() error { return h.error }

// hintNotFound adds "did you mean", or the command that lists the names, to a not-found error. The
// error names the missing resource; for older controllers, which do not, n and ref are used.
func hintNotFound(ctx context.Context, c *client.Client, n *noun, ref string, err error) error {
	problem, answered := errors.AsType[*api.Problem](err)
	if _, done := errors.AsType[hinted](err); done || !answered || !errors.Is(err, cluster.ErrNotFound) {
		return err
	}
	if problem.Kind != "" {
		n, ref = nounOf(problem.Kind), problem.Ref
	}
	if n == nil || ref == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	names, failure := n.names(ctx, c)
	if failure != nil || problem.Kind == "" && slices.Contains(names, ref) {
		return err // something else is missing, such as the tenant
	}
	return withNearest(err, ref, names, n.Singular())
}

// withNearest adds the names that look like ref to an error, or else the command that lists a kind.
func withNearest(err error, ref string, names []string, kind string) error {
	if near := terminal.Nearest(ref, names); len(near) > 0 {
		return hinted{fmt.Errorf("%w; did you mean %s?", err, strings.Join(near, " or "))}
	}
	return hinted{fmt.Errorf("%w; see `ciao list %s`", err, cluster.Plural(kind))}
}

// nounOf finds a noun by its singular, and returns nil if there is none.
func nounOf(singular string) *noun {
	for _, n := range entries() {
		if n.Singular() == singular {
			return n.noun
		}
	}
	return nil
}
