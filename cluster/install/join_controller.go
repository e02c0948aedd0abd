package install

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// rejoinController repeats a join on one of several controllers, which keeps its role. It restarts
// the daemons even if no controller answers, because this one may be needed for the quorum, or be
// the one that refuses requests until it is upgraded.
func (m Machine) rejoinController(ctx context.Context, e Enrollment) (node api.Node, skew time.Duration, err error) {
	settings, err := config.Load(m.ClusterFile())
	if err != nil {
		return node, 0, err
	}
	switch member, err := enrollAnywhere(ctx, e, otherAPIs(settings), scaled(dialLimit)); {
	case err == nil && m.lacksKeyOf(member.trusted[0]):
		return m.rejoinAsNode(ctx, member)
	case err == nil:
		// After a restore elsewhere, no address that this machine knows may lead to the cluster.
		if err := directory.Save(settings, append([]string{member.Settings.Controller.Address}, otherAPIs(settings)...), member.Settings.Scheduler.Addresses); err != nil {
			return node, 0, err
		}
		// A controller's addresses are its own. It adopts ratios and the CPU model from the store.
		member.Settings.Launcher = api.SharedLauncher{}
		own := settings.Scheduler
		member.Settings.Controller.Address = settings.Controller.Address
		member.Settings.Scheduler = api.SharedScheduler{
			Addresses:   own.Addresses,
			CPURatio:    own.CPURatio,
			MemoryRatio: own.MemoryRatio,
			DiskRatio:   own.DiskRatio,
		}
		if err := member.Save(m.ClusterFile(), ""); err != nil {
			return node, 0, err
		}
		skew = member.ClockSkew
	case !unserved(err):
		return node, 0, err
	}
	if _, err := m.certify(); err != nil {
		return node, 0, err
	}
	if err := m.start(ctx); err != nil {
		return node, 0, err
	}
	node, err = m.await(ctx, settings.Name)
	return node, skew, err
}

// lacksKeyOf reports whether the CA has been replaced without this machine, which therefore is no
// longer a controller.
func (m Machine) lacksKeyOf(ca *x509.Certificate) bool {
	keys, err := certs.LoadKeyring(m.pki().CAKeyFile())
	_, has := keys.Find(ca)
	return err == nil && !has
}

// rejoinAsNode makes such a machine a plain node. It keeps the old copy of the store.
func (m Machine) rejoinAsNode(ctx context.Context, member *Membership) (node api.Node, skew time.Duration, err error) {
	_, text, err := m.member().read()
	if err == nil {
		text, err = withoutReplica(text)
	}
	if err == nil { // a pending demotion then still erases the store
		err = statefile.WriteJSON(promotionFile(m.pki()), promotion{}, true)
	}
	if err == nil {
		err = removeControllerKeys(m.pki())
	}
	if err == nil {
		_, err = WriteClusterFile(m.ClusterFile(), text)
	}
	if err == nil {
		err = member.Save(m.ClusterFile(), "")
	}
	if err == nil {
		err = m.start(ctx)
	}
	if err == nil {
		node, err = m.await(ctx, member.Settings.Name)
	}
	return node, member.ClockSkew, err
}
