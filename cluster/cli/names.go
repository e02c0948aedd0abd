package cli

import (
	"context"

	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

// directory replaces ids with names in the output of a command.
type directory struct{ nouns.Directory }

// error rewrites the message of an error. Ids that the user typed stay as they are.
func (d *directory) error(ctx context.Context, err error, typed []string) error {
	if err == nil {
		return nil
	}
	message := err.Error()
	d.Rewrite(ctx, typed, &message)
	return exit.Reword(err, message)
}
