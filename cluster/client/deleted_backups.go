package client

import (
	"context"
	"errors"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// DeletedBackups lists the tenant's deleted and expired backups that are not yet erased.
func (c *Client) DeletedBackups(ctx context.Context) ([]api.Backup, error) {
	found, err := all[api.Backup](ctx, c, "deleted-backups", nil)
	return found, c.ifNoDeletedBackups(err)
}

// DeletedBackup returns a deleted backup by id or name.
func (c *Client) DeletedBackup(ctx context.Context, ref string) (api.Backup, error) {
	b, err := get[api.Backup](ctx, c, "deleted-"+backupPath(ref), nil)
	return b, c.ifNoDeletedBackups(err)
}

// UndeleteBackup returns a deleted backup to the list. It does not expire for seven days.
func (c *Client) UndeleteBackup(ctx context.Context, ref string) (api.Backup, error) {
	b, err := exchange[api.Backup](ctx, c, http.MethodPost, "deleted-"+backupPath(ref)+"/undelete", nil, nil)
	return b, c.ifNoDeletedBackups(err)
}

// PurgeBackup begins to erase a deleted backup, and to free its space.
func (c *Client) PurgeBackup(ctx context.Context, ref string) error {
	return c.ifNoDeletedBackups(c.call(ctx, http.MethodDelete, "deleted-"+backupPath(ref), nil, nil, nil))
}

// ifNoDeletedBackups explains the answer of a controller that lacks these routes.
func (c *Client) ifNoDeletedBackups(err error) error {
	if problem, ok := errors.AsType[*api.Problem](err); ok && errors.Is(err, cluster.ErrNotFound) && problem.Kind == "" {
		return c.tooOld("undeleting backups")
	}
	return err
}
