package guestos

import (
	"context"
	"fmt"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/templates"
)

// SetClock gives a guest the host's time.
func SetClock(ctx context.Context, client *guest.Client) error {
	script, err := templates.Read("ccloudvm/clock.sh")
	if err != nil {
		return err
	}
	now := fmt.Sprintf("%.3f", float64(time.Now().UnixMilli())/1000)
	return client.Run(ctx, guest.Command{Argv: []string{"sh", "-c", script, "clock", now}})
}
