package cli

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/cli/internal/composecmd"
	"github.com/ciaocloud/ciao/cluster/client"
)

// compose returns the part of the session that the commands of `ciao compose` use.
func (s *session) compose() composecmd.Session {
	return composecmd.Session{
		Host:      s.host,
		Output:    &s.output,
		Purge:     s.purgeFlag,
		Settings:  func() (client.Config, error) { return s.settings(user) },
		Client:    func() (*client.Client, error) { return s.client(user) },
		Connected: s.user,
		Hint: func(ctx context.Context, c *client.Client, kind, ref string, err error) error {
			return nounOf(kind).hint(ctx, c, ref, err)
		},
	}
}
