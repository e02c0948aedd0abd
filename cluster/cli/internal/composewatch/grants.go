package composewatch

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/client/localcopy"
)

// outsideGrants returns the names that a command may change, and why it may not change the others.
// A link in the container may lead into a granted directory, and the container may have other
// mounts than the Compose files. The node knows both, and refuses even an empty copy to there.
func (t transfer) outsideGrants(ctx context.Context, names []string) (outside []string, refusal error) {
	if !slices.ContainsFunc(t.instance.HostMounts, func(m cluster.HostMount) bool { return !m.ReadOnly }) {
		return names, nil
	}
	answers := map[string]error{}
	for _, name := range names {
		directory := path.Dir(t.remote(name))
		if _, asked := answers[directory]; !asked {
			answers[directory] = localcopy.Send(ctx, t.project.Client, packNothing, t.instance.ID, client.Copy{Path: directory, Extract: true})
		}
		switch err := answers[directory]; {
		case err == nil:
			outside = append(outside, name)
		case errors.Is(err, cluster.ErrNotFound), cluster.CauseOf(err) == cluster.CauseInTheWay: // so the file is absent
		case client.Temporary(err):
			return nil, err
		default:
			refusal = cmp.Or(refusal, err)
		}
	}
	return outside, refusal
}

func packNothing(w io.Writer) error { return tar.NewWriter(w).Close() }
