package client

import (
	"context"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Status returns up to limit entries that need attention, the worst first, and counts all of them.
// The error is of class ErrInvalid if the controller is too old.
func (c *Client) Status(ctx context.Context, limit int) (api.Status, error) {
	status, err := get[api.Status](ctx, c, "status", values("limit", strconv.Itoa(limit)))
	if noSuchRoute(err) {
		err = c.tooOld("status reports")
	}
	return status, err
}

// SurvivalFilter has at most one field set. Without any, it selects all of the tenant's services.
type SurvivalFilter struct{ Project, Service, Instance string }

// Survival says what the death of its node would cost each service, or an instance. It returns
// nothing if the controller is too old.
func (c *Client) Survival(ctx context.Context, f SurvivalFilter) ([]cluster.Survival, error) {
	list, err := get[api.List[cluster.Survival]](ctx, c, "survival", values("project", f.Project, "service", f.Service, "instance", f.Instance))
	if noSuchRoute(err) {
		return nil, nil
	}
	return list.Items, err
}
