package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Purging returns a copy of the client that erases data immediately when it deletes volumes,
// instances, services and backups. Those deletions cannot be undone.
func (c *Client) Purging() *Client {
	other := *c
	other.purging = true
	return &other
}

// OnUndo returns a copy of the client that calls see for the data that its requests delete. see
// must be safe for concurrent use.
func (c *Client) OnUndo(see func(api.Undo)) *Client {
	other := *c
	other.onUndo = &see
	return &other
}

func (c *Client) noteUndos(response *http.Response) {
	for _, text := range response.Header.Values(api.UndoHeader) {
		if undo, ok := api.ParseUndo(text); ok && c.onUndo != nil {
			(*c.onUndo)(undo)
		}
	}
}

// Deletions lists the tenant's deleted data.
func (c *Client) Deletions(ctx context.Context) ([]api.Deletion, error) {
	found, err := all[api.Deletion](ctx, c, "deletions", nil)
	if problem, ok := errors.AsType[*api.Problem](err); ok && errors.Is(err, cluster.ErrNotFound) && problem.Kind == "" {
		err = c.tooOld("undeleting")
	}
	return found, err
}

// Deletion returns a deletion by id, or by name if the name is unambiguous.
func (c *Client) Deletion(ctx context.Context, ref string) (api.Deletion, error) {
	if !cluster.ValidID(ref) {
		found, err := c.Deletions(ctx)
		switch found = slices.DeleteFunc(found, func(d api.Deletion) bool { return d.Name != ref }); {
		case err != nil:
			return api.Deletion{}, err
		case len(found) > 1:
			return api.Deletion{}, failed(cluster.ErrConflict, "%d deletions are named %s; give an id from `ciao list deletions`", len(found), ref)
		case len(found) == 1:
			return found[0], nil
		}
	}
	return get[api.Deletion](ctx, c, "deletions/"+url.PathEscape(ref), nil)
}

// PurgeDeletion erases deleted data now; ref is as for [Client.Deletion].
func (c *Client) PurgeDeletion(ctx context.Context, ref string) error {
	d, err := c.Deletion(ctx, ref)
	if err != nil {
		return err
	}
	return c.call(ctx, http.MethodDelete, "deletions/"+d.ID, nil, nil, nil)
}

// Undelete starts to restore the newest deleted "volume" or "instance" with the given name or id,
// or the deletion with that id. See [Client.UndeleteAndWait].
func (c *Client) Undelete(ctx context.Context, noun, ref string, request api.Undelete) (api.Undeleted, error) {
	result, err := exchange[api.Undeleted](ctx, c, http.MethodPost, noun+"s/"+url.PathEscape(ref)+"/undelete", nil, request)
	if problem, ok := errors.AsType[*api.Problem](err); ok && errors.Is(err, cluster.ErrNotFound) && problem.Kind == "" {
		if _, old := c.Deletions(ctx); errors.Is(old, cluster.ErrInvalid) {
			err = old
		}
	}
	return result, err
}

// UndeleteAndWait is like [Client.Undelete], but returns when the data is restored. If a service
// has yet to create the instance, the result has no ID, and a warning says so.
func (c *Client) UndeleteAndWait(ctx context.Context, noun, ref string, request api.Undelete) (api.Undeleted, error) {
	result, err := c.Undelete(ctx, noun, ref, request)
	switch {
	case err != nil:
	case result.Restore != "":
		var restore api.Restore
		if restore, err = c.AwaitRestore(ctx, result.Restore, nil); restore.Kept != "" {
			result.Warnings = append(result.Warnings, "the data that it has replaced is kept as snapshot "+restore.Kept)
		}
	case result.ID == "" && result.Replacing:
		return c.awaitMember(ctx, result)
	case result.ID == "":
		result.Warnings = append(result.Warnings, fmt.Sprintf("instance %s gets its data back when its service next creates it; "+
			"run `ciao compose up`, `ciao apply` or `ciao scale` before %s", result.Name, result.Deletion.Expires.Local().Format(time.DateTime)))
	}
	return result, err
}

// memberTimeout bounds the wait for a service to stop an instance and create it again.
const memberTimeout = time.Duration(cluster.MaxStopGrace) + 5*time.Minute

// awaitMember waits for the restore that a service begins when it replaces an instance.
func (c *Client) awaitMember(ctx context.Context, result api.Undeleted) (api.Undeleted, error) {
	limited, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	err := c.follow(limited, api.ChangeRestore, func(ctx context.Context) (bool, error) {
		all, err := c.Restores(ctx)
		for _, r := range all {
			if result.Deletion.Returned && r.Target != "instance "+result.Name {
				continue // returned data may have been copied to other instances before
			}
			if r.Source == result.Deletion.ID && r.Instance != "" && (r.Finished.IsZero() || r.State == cluster.CopyReady) {
				result.ID, result.Restore = r.Instance, r.ID
			}
		}
		return result.ID != "", err
	})
	if errors.Is(err, context.DeadlineExceeded) {
		err = failed(cluster.ErrTimeout, "its service has not created instance %s again yet; `ciao list services` shows why", result.Name)
	}
	if err == nil {
		_, err = c.AwaitRestore(ctx, result.Restore, nil)
	}
	return result, err
}
