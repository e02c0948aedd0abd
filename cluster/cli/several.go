package cli

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// fetch looks one thing up by its name or id.
type fetch[T any] func(*client.Client, context.Context, string) (T, error)

// found are the things of these names, each once, and the errors of those that are not there.
func found[T any](ctx context.Context, c *client.Client, n *noun, names []string, one fetch[T]) (items []T, problem error) {
	for _, name := range unique(names) {
		item, err := one(c, ctx, name)
		if err != nil {
			problem = also(problem, n.hint(ctx, c, name, err))
			continue
		}
		items = append(items, item)
	}
	return items, problem
}

// allThere wants every one of several names to be something before anything is done: a slip in one
// must not leave half of the work done. One name needs no look.
func allThere[T any](ctx context.Context, c *client.Client, n *noun, names []string, one fetch[T]) error {
	if len(names) < 2 {
		return nil
	}
	if _, err := found(ctx, c, n, names, one); err != nil {
		return fmt.Errorf("nothing was done: %w", err)
	}
	return nil
}

func unique(names []string) []string { return terminal.Unique(names) }

// each does the same to several things, all of which must be there, and shows those that it was
// done to.
func each[T any](ctx context.Context, c *client.Client, n *noun, names []string, look fetch[T], do fetch[T], show func([]T) error) error {
	if err := allThere(ctx, c, n, names, look); err != nil {
		return err
	}
	done, problem := found(ctx, c, n, names, do)
	if len(done) == 0 {
		return problem
	}
	return also(show(done), problem)
}

// showing writes one thing or several as the command's flags say.
func showing[T any](s *session, streams terminal.Streams, columns []column[T]) func([]T) error {
	return func(items []T) error { return terminal.ShowAll(streams.Out, s.output, items, columns) }
}
