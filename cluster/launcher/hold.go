package launcher

import (
	"context"
	"errors"

	"github.com/ciaocloud/ciao/cluster/driver"
)

// host implements driver.Host.
type host struct{ launcher *Launcher }

// Hold implements driver.Host.
func (h host) Hold(ctx context.Context, instance string, volumes []string) ([]driver.Held, func(), error) {
	return nil, nil, errors.ErrUnsupported
}
