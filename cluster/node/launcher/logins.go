package launcher

import (
	"context"
	"errors"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// loginWait bounds a request to one controller, before the time scale. It is short, because the
// image may be public.
const loginWait = 5 * time.Second

// login implements driver.Instance.Login.
func (j *job) login(ctx context.Context) (*cluster.Credentials, error) {
	registry := cluster.RegistryOf(j.record.Spec.Image)
	if registry == "" || j.record.SecretsAt == "" { // an older controller sent the start
		return nil, nil
	}
	credentials, err := askControllers(ctx, j, loginWait, func(ctx context.Context, controller string) (*cluster.Credentials, error) {
		return j.launcher.config.Login(ctx, controller, j.record.ID, registry)
	})
	// The instance is being deleted, or the controller is too old to have logins.
	if errors.Is(err, cluster.ErrPermission) || errors.Is(err, cluster.ErrNotFound) {
		return nil, nil
	}
	return credentials, cluster.Wrap(err, "fetch the login for %s", registry)
}
