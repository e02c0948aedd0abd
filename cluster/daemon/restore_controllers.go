package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/stream"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// A restored store has one member. The other controllers still have the old store, so nodes must
// refuse them until they are promoted again.

// withoutControllers leaves the controllers and their settings out of rows, and appends the former
// to found.
func withoutControllers(rows iter.Seq2[store.RawRow, error], found *[]cluster.Controller) iter.Seq2[store.RawRow, error] {
	return func(yield func(store.RawRow, error) bool) {
		for row, err := range rows {
			table, _, _ := strings.Cut(row.Path, "/")
			if err == nil && table == state.Controllers.Name() {
				var c cluster.Controller
				err = json.Unmarshal(row.Value, &c)
				*found = append(*found, c)
			}
			dropped := table == state.Controllers.Name() || table == state.ControllerSettings.Name()
			if (err != nil || !dropped) && !yield(row, err) {
				return
			}
		}
	}
}

// storedControllers lists the controllers in the store that is about to be replaced, if it is
// readable. The backup may predate their promotion.
func (e Environment) storedControllers(ctx context.Context) (found []cluster.Controller) {
	if !e.Config.Replicated() {
		return nil
	}
	b, err := e.existing(ctx)
	if err != nil {
		return nil
	}
	defer b.Close()
	if snapshot, err := b.Snapshot(ctx); err == nil {
		for range withoutControllers(snapshot.Rows, &found) {
		}
	}
	return found
}

// checkOthersStopped refuses a restore that would split the cluster in two.
func (e Environment) checkOthersStopped(ctx context.Context, controllers []cluster.Controller) error {
	if len(controllers) == 0 {
		return nil
	}
	pki := e.Config.PKI
	roots, err := certs.LoadPool(pki.CAFile())
	if err != nil {
		return err
	}
	own := certs.Source(pki.CertificateFile(config.ControllerCertificate), pki.KeyFile(config.ControllerCertificate), e.logger())
	peers := &http.Client{Transport: stream.Dialer{Roots: roots.Clone, Certificate: own}.HTTP()}
	defer peers.CloseIdleConnections()
	for _, c := range controllers {
		if c.Node == e.ownNode() || c.Member == 0 {
			continue
		}
		if report, err := e.probe(ctx, peers, c.Addresses.API); err == nil && report.Cause == "" {
			return fmt.Errorf("%w: the controller at %s still serves the cluster, which a restore would split; "+
				"run `ciao stop controller` on every controller first",
				cluster.ErrConflict, c.Addresses.API)
		}
	}
	return nil
}

// revokeOthers revokes the controller, the scheduler and the admin.pem of every other machine.
func (e Environment) revokeOthers(controllers []cluster.Controller) error {
	if len(controllers) == 0 {
		return nil
	}
	authority, err := certs.LoadAuthority(e.Config.PKI.CAFile(), e.Config.PKI.CAKeyFile())
	if err != nil {
		return err
	}
	own := e.ownIdentities()
	for _, c := range controllers {
		for _, identity := range c.Report.Identities {
			if slices.Contains(own, identity) {
				continue
			}
			id, err := ssntp.ParseID(identity)
			if err == nil {
				err = authority.RevokeNode(e.Config.PKI.Revoked, id)
			}
			if err != nil {
				return fmt.Errorf("the store is restored, but the former controllers are not revoked: %w; repeat the restore", err)
			}
		}
	}
	return nil
}
