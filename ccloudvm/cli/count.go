package cli

import (
	"context"
	"errors"
	"fmt"
	"runtime"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// maxCount is how many addresses a user's instances have.
const maxCount = 254

func checkCount(count int) error {
	if count < 1 || count > maxCount {
		return terminal.Usage("--count %d: must be from 1 to %d", count, maxCount)
	}
	return nil
}

// createSeveral makes NAME-1, NAME-2 and so on. The first is made alone, because the others start
// from what that leaves. Where one fails, the others stay.
func (c *command) createSeveral(ctx context.Context, m *instance.Manager, req state.CreateRequest, count int) error {
	if err := checkCount(count); err != nil {
		return err
	}
	requests, err := create.Several(ctx, m, req, count)
	if err != nil {
		return err
	}
	if _, err := c.made(ctx, m, requests[0]); err != nil {
		return err
	}
	errs := make([]error, count)
	var group errgroup.Group
	group.SetLimit(runtime.NumCPU())
	for i, one := range requests[1:] {
		group.Go(func() error {
			if _, err := create.Instance(ctx, m, one, nil); err != nil {
				errs[i+1] = fmt.Errorf("%s: %w", one.Name, err)
				return nil
			}
			c.say("%s is ready", one.Name)
			return nil
		})
	}
	group.Wait()
	for i, one := range requests {
		if errs[i] == nil {
			fmt.Fprintln(c.streams.Out, one.Name)
		}
	}
	return errors.Join(errs...)
}
