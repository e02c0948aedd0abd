package install

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/wait"
)

var clearTextWarning = fmt.Sprintf("warning: this cluster has public addresses, and does not encrypt tenants' traffic between its machines; "+
	"allow UDP port %d between them, and run `ciao init --encrypt` on a controller", cluster.WireGuardPort)

const (
	// stallLimit is how long the encryption may make no progress. WireGuard repeats a lost
	// handshake after 5 s.
	stallLimit   = 20 * time.Second
	encryptLimit = 5 * time.Minute
)

// settleEncryption does what First.Encrypt asks for, and warns of clear text.
func settleEncryption(ctx context.Context, settings config.Cluster, first First) error {
	if settings.Edge.Enabled() {
		return nil
	}
	operator, err := client.New(operatorConfig(settings, apiAddress(settings)))
	if err != nil {
		return err
	}
	defer operator.Close()
	if first.Encrypt == nil {
		if now, err := operator.Encryption(ctx); err == nil && len(now.Exposed) > 0 { // an older controller may answer
			tell(first.Tell, clearTextWarning)
		}
		return nil
	}
	now, err := operator.UpdateEncryption(ctx, api.UpdateEncryption{Enabled: *first.Encrypt})
	if err != nil {
		return err
	}
	if !*first.Encrypt {
		tell(first.Tell, "Tenants' traffic between the machines stays in clear text, and ciao no longer warns of that.")
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, scaled(encryptLimit), cluster.ErrTimeout)
	defer cancel()
	for changed := time.Now(); now.State != cluster.EncryptionOn || len(now.Obstacles) > 0; {
		if now.State == api.EncryptionOff {
			return fmt.Errorf("%w: another operator has cancelled the encryption", cluster.ErrConflict)
		}
		if time.Since(changed) > scaled(stallLimit) || wait.Sleep(ctx, 200*time.Millisecond) != nil {
			return stalled(now)
		}
		next, err := operator.Encryption(ctx)
		switch {
		case errors.Is(err, cluster.ErrUnavailable): // the lead may be moving
		case err != nil:
			return fmt.Errorf("%w; repeat the command to continue", err)
		case !reflect.DeepEqual(next, now):
			now, changed = next, time.Now()
		}
	}
	tell(first.Tell, "Tenants' traffic between the machines is encrypted.")
	return nil
}

// stalled names what delays the encryption, and says what the tunnels do meanwhile.
func stalled(now api.Encryption) error {
	meanwhile := "Tunnels still work, in clear text"
	if now.State.Encrypts() {
		meanwhile = "The other nodes already encrypt"
	}
	cause := " the leading controller does not advance it; see `ciao status --admin`"
	for k, obstacle := range now.Obstacles[:min(len(now.Obstacles), 3)] {
		if k == 0 {
			cause = ""
		}
		cause += fmt.Sprintf("\n  node %s: %s", obstacle.Node, obstacle.Reason)
	}
	return fmt.Errorf("%w: the encryption is not finished:%s\n%s; the change continues by itself once the cause is gone", cluster.ErrTimeout, cause, meanwhile)
}
