package install

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Rotation is `ciao rotate ca`.
type Rotation struct {
	Settings    config.Cluster
	Compromised bool
	Force       bool                  // do not wait for logins
	Skip        []string              // disconnected nodes not to wait for
	Tell        func(sentence string) // reports progress; may be nil
}

var rotationSentences = map[cluster.RotationStep]string{
	cluster.RotationTrusting: "Step 1 of 5: all machines trust the new CA too.",
	cluster.RotationSigning:  "Step 2 of 5: the controllers switch to its key.",
	cluster.RotationRenewing: "Step 3 of 5: nodes get new certificates, and secrets are encrypted again.",
	cluster.RotationServing:  "Step 4 of 5: the API presents a certificate of the new CA.",
	cluster.RotationRetiring: "Step 5 of 5: all machines drop the old CA.",
}

// rotationStall is how long a rotation may make no progress. It allows for a restart and an
// election.
const rotationStall = 30 * time.Second

// Run begins to replace the CA, or continues. It returns nil only when the old CA is gone.
func (r Rotation) Run(ctx context.Context) (now api.Rotation, err error) {
	if err := checkRotatable(r.Settings); err != nil {
		return now, err
	}
	if now, err = r.post(ctx, api.RotateCA{Skip: r.Skip}); err != nil {
		return now, err
	}
	next, err := r.choose(ctx, now)
	if err != nil {
		return now, err
	}
	request := api.RotateCA{Certificate: next.Certificate.Raw, Force: r.Force, Skip: r.Skip}
	if request.Code, err = cluster.NewRotationCode(next.DeriveKey, ""); err != nil {
		return now, err
	}
	var before api.Rotation
	for changed := time.Now(); ; before = now {
		if now, err = r.post(ctx, request); err != nil || now.Done {
			now.Compromised = now.Compromised || before.Compromised
			return now, cluster.Wrap(err, "the CA is not replaced yet, and repeating the command continues")
		}
		if now.Step != before.Step {
			tell(r.Tell, rotationSentences[now.Step])
		}
		if now.Rows > 0 || !reflect.DeepEqual(now, before) {
			changed = time.Now()
		}
		switch calm := time.Since(changed).Seconds() / r.Settings.TimeScale; {
		case len(now.Logins) > 0 && calm > 2: // a revocation takes a second to reach this controller
			return now, r.awaitsLogins(now.Logins)
		case calm > rotationStall.Seconds(), calm > 3 && slices.ContainsFunc(now.Obstacles, func(o cluster.RotationObstacle) bool { return o.Unconfirmed }):
			return now, r.awaitsMachines(now, next)
		}
		if err := wait.Sleep(ctx, 250*time.Millisecond); err != nil {
			return now, err
		}
	}
}

// checkRotatable refuses a cluster with daemons that no launcher looks after, or that cannot
// restart.
func checkRotatable(settings config.Cluster) error {
	pki, store := settings.PKI, settings.Controller.Store
	var why string
	switch {
	case !exists(pki.CAKeyFile()):
		why = "this machine is not a controller; run the command on one that `ciao list controllers` shows"
	case settings.Edge.Enabled():
		why = "this machine is a member of an edge, whose CA cannot be replaced; create a new edge"
	case store.Memory:
		why = "the controller must restart, which would delete all instances of a store in memory; create a new cluster instead"
	case len(store.Endpoints) > 0:
		why = "ciao does not know the controllers of an external etcd; back the store up, and restore it into an embedded store first"
	case !exists(pki.CertificateFile(config.LauncherCertificate)) || !exists(pki.CertificateFile(config.SchedulerCertificate)):
		why = "the controller's machine must also run the scheduler and a launcher; set it up with `ciao init`"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s", cluster.ErrConflict, why)
}

func (r Rotation) post(ctx context.Context, request api.RotateCA) (now api.Rotation, err error) {
	err = postPatiently(ctx, r.Settings, config.ControllerCertificate, api.RotatePath, request, &now)
	return now, err
}

// choose returns the CA of the rotation in progress, or makes one, and confirms this machine.
func (r Rotation) choose(ctx context.Context, open api.Rotation) (*certs.Authority, error) {
	pki := r.Settings.PKI
	unlock, err := lockAuthority(ctx, pki)
	if err != nil {
		return nil, err
	}
	defer unlock()
	authority, err := certs.LoadAuthority(pki.CAFile(), pki.CAKeyFile())
	if err != nil {
		return nil, err
	}
	compromised := r.Compromised || open.Compromised || authority.TrustsCompromised()
	active := authority.Active()
	next := active[len(active)-1]
	switch {
	case open.Holder != "" && open.Compromised == compromised:
		at := slices.IndexFunc(active, func(ca *certs.Authority) bool { return bytes.Equal(ca.Certificate.Raw, open.Certificate) })
		if at < 0 {
			return nil, fmt.Errorf("%w: this controller does not have the new CA's key yet; run the command on %s, or if that machine is gone, demote it first",
				cluster.ErrConflict, open.Holder)
		}
		next = active[at]
	case len(active) > 1 && !next.Compromised() && authority.TrustsCompromised() == compromised:
		// The store lacks the rotation, because the command was killed or a backup was restored.
	default:
		if next, err = authority.Successor(compromised); err != nil {
			return nil, err
		}
		if err := next.Keys().Save(pki.CAKeyFile()); err != nil {
			return nil, err
		}
	}
	if compromised {
		if err := confirmOwn(pki, next); err != nil {
			return nil, err
		}
	}
	return next, trust(pki, next.Certificate, cluster.RotationTrusting)
}

func confirmOwn(pki config.PKI, next *certs.Authority) error {
	own, err := certs.LoadCertificate(pki.CertificateFile(config.LauncherCertificate))
	if err != nil {
		return err
	}
	code, err := cluster.NewRotationCode(next.DeriveKey, certs.Inspect(own).Identity.ID.String())
	if err != nil {
		return err
	}
	return statefile.Write(pki.RotationCodeFile(), []byte(code), true)
}

func (r Rotation) awaitsLogins(logins []string) error {
	for _, login := range logins {
		tell(r.Tell, "  waiting for "+login)
	}
	return fmt.Errorf("%w: the old CA is still trusted, because %d of the cluster's logins may depend on it. A saved login renews itself with its next command; "+
		"other certificates must be created again, and users of API keys need the new %s. Repeat the command later, or add --force to drop the old CA now",
		cluster.ErrConflict, len(logins), r.Settings.PKI.CAFile())
}

func (r Rotation) awaitsMachines(now api.Rotation, next *certs.Authority) error {
	class, remedy := cluster.ErrTimeout, "Instances are not affected; remove the cause, and repeat the command"
	for _, o := range now.Obstacles {
		if o.Unconfirmed {
			code, err := cluster.NewRotationCode(next.DeriveKey, o.Node)
			if err != nil {
				return err
			}
			o.Reason = "if it is your machine, run there: sudo ciao rotate ca --confirm " + string(code)
			class, remedy = cluster.ErrConflict, "Confirm your machines, run `ciao revoke node --force` for any others, and repeat the command"
		}
		tell(r.Tell, "  node "+o.Name+": "+o.Reason)
	}
	if len(now.Obstacles) == 0 {
		return fmt.Errorf("%w: the rotation does not advance; see the controller's log, and repeat the command", class)
	}
	return fmt.Errorf("%w: the old CA is still trusted, because node %s is not ready. %s", class, now.Obstacles[0].Name, remedy)
}
