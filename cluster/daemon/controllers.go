package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// Bounds of a request for another controller's report.
const (
	probeTimeout = 3 * time.Second
	maxReport    = 64 << 10
)

// newMembers assembles the management of the cluster's controllers. r may be nil.
func (d controllerDaemon) newMembers(db *store.DB, r *replica, revoke func(identity string) error) *members.Manager {
	m := &members.Manager{
		Store:     db,
		Self:      d.ownNode(),
		Version:   d.Version,
		Addresses: d.Config.OwnAddresses(),
		TimeScale: d.Config.TimeScale,
		Unfit:     d.checkPromotable(),
		AuthorityKey: func() ([]byte, error) {
			if state.Recovering(db.Latest(), d.authority) {
				return nil, state.ErrRecovering
			}
			return d.authority.Keys().PEM()
		},
		Revoke: revoke,
	}
	m.Probe = func(ctx context.Context, address string) (cluster.ControllerReport, error) {
		switch {
		case address != m.Addresses.API:
			return d.probe(ctx, d.peers, address)
		case r == nil: // a machine may not reach its own public address
			return d.report(ctx), nil
		}
		return r.report(ctx), nil
	}
	if r != nil {
		m.Raft, m.Settings, r.members = raft{d.member}, r.settings.Stored, m
	}
	return m
}

// checkPromotable says why this cluster cannot have more controllers, or returns nil.
func (e Environment) checkPromotable() error {
	switch {
	case e.Config.Controller.Store.Memory:
		return members.ErrMemoryStore
	case e.external():
		return members.ErrExternalStore
	case e.Config.Edge.Enabled():
		return members.ErrEdge
	case e.Config.Controller.Address == "":
		return members.ErrNoAddress
	case e.ownNode() == "":
		return members.ErrNoLauncher
	}
	return nil
}

// raft implements members.Raft.
type raft struct{ *etcdembed.Server }

func (r raft) Members(ctx context.Context) (all []members.Member, err error) {
	found, err := r.Server.Members(ctx)
	for _, m := range found {
		all = append(all, members.Member(m))
	}
	return all, err
}

// probe asks the controller at an address for its report.
func (e Environment) probe(ctx context.Context, peers *http.Client, address string) (report cluster.ControllerReport, err error) {
	ctx, cancel := context.WithTimeout(ctx, e.scaled(probeTimeout))
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+api.ReportPath, nil)
	if err != nil {
		return report, err
	}
	response, err := peers.Do(request)
	if err != nil {
		return report, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxReport))
	if err != nil {
		return report, err
	}
	if response.StatusCode != http.StatusOK {
		var problem api.Problem
		_ = json.Unmarshal(body, &problem) // any other body has no diagnosis
		return report, cluster.Diagnose(fmt.Errorf("the controller at %s answers %s", address, response.Status), problem.Diagnosis)
	}
	return report, json.Unmarshal(body, &report)
}

// ownNode returns the id of this machine's node; empty if it has no launcher.
func (e Environment) ownNode() string { return e.idOf(config.LauncherCertificate) }

// ownIdentities returns the ids of this machine's controller and scheduler, and of root's key.
func (e Environment) ownIdentities() (ids []string) {
	for _, name := range []string{config.ControllerCertificate, config.SchedulerCertificate} {
		if id := e.idOf(name); id != "" {
			ids = append(ids, id)
		}
	}
	if admin, err := certs.LoadCertificate(e.Config.PKI.AdminFile()); err == nil {
		ids = append(ids, certs.KeyID(admin).String())
	}
	return ids
}

// idOf returns the id in a daemon's certificate; empty if that cannot be read.
func (e Environment) idOf(name string) string {
	certificate, err := certs.LoadCertificate(e.Config.PKI.CertificateFile(name))
	if err != nil {
		return ""
	}
	identity, err := ssntp.IdentityOf(certificate)
	if err != nil {
		return ""
	}
	return identity.ID.String()
}
