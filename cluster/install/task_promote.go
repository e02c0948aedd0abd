package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	shared "github.com/ciaocloud/ciao/cluster/controller/ha/members/settings"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// promotion records, before any other change, that a node is becoming a controller.
type promotion struct {
	Ticket string `json:"ticket"` // that the daemons' certificates are issued for
	// AddsWeb says that the node had no web daemon before.
	AddsWeb bool `json:"adds_web,omitempty"`
}

func promotionFile(pki config.PKI) string { return filepath.Join(pki.Directory, "promotion.json") }

// wasPromoted reports whether a machine has a promotion record, a replicated store or the CA's key.
func wasPromoted(settings config.Cluster) bool {
	return exists(promotionFile(settings.PKI)) || settings.Replicated() || exists(settings.PKI.CAKeyFile())
}

// read returns the member's cluster file, and its text.
func (m Member) read() (config.Cluster, string, error) {
	text, err := config.ReadFile(m.ClusterFile())
	if err != nil {
		return config.Cluster{}, "", err
	}
	settings, err := config.Parse(m.ClusterFile(), text)
	return settings, string(text), err
}

// share restarts a lone controller so that others can join its store.
func (t *task) share(ctx context.Context, _ api.TaskOrder) error {
	settings, text, err := t.member.read()
	if err != nil {
		return err
	}
	if !exists(settings.PKI.CAKeyFile()) {
		return errNoController
	}
	if text, err = yamlfile.Set(text, t.replicaKeys(settings)); err != nil {
		return err
	}
	if _, err := WriteClusterFile(t.member.ClusterFile(), text); err != nil {
		return err
	}
	return t.site.apply(ctx)
}

var errNoController = fmt.Errorf("%w: this machine lacks the CA's key, so it runs no controller; demote it, and promote it again", cluster.ErrConflict)

// replicaKeys are the keys of the cluster file that each of several controllers has.
func (t *task) replicaKeys(settings config.Cluster) map[string]any {
	settings.Controller.Store.Listen = t.site.storeListen(settings)
	keys := map[string]any{"controller.store.listen": settings.Controller.Store.Listen, "scheduler.standby": true}
	closed := slices.DeleteFunc(controllerPorts(settings), func(port string) bool { return slices.Contains(settings.Network.Open, port) })
	if len(closed) > 0 && len(settings.Network.Open) > 0 { // otherwise the operator manages the firewall
		keys["network.open"] = slices.Concat(settings.Network.Open, closed)
	}
	return keys
}

// controllerPorts returns the ports of a controller's machine, as network.open lists them.
func controllerPorts(settings config.Cluster) (ports []string) {
	for _, listen := range []string{settings.Scheduler.Listen, settings.Controller.Listen, settings.Controller.Store.Listen} {
		if _, port, err := net.SplitHostPort(listen); err == nil {
			ports = append(ports, port+"/tcp")
		}
	}
	return ports
}

// join makes a node a controller. The daemons' certificates, by which they are started, come last.
func (t *task) join(ctx context.Context, order api.TaskOrder) error {
	if order.Join == nil {
		return fmt.Errorf("%w: the promotion has expired; repeat it", cluster.ErrTimeout)
	}
	settings, text, err := t.member.read()
	if err != nil {
		return err
	}
	authority, err := verifiedAuthority(settings.PKI, order.Join.AuthorityKey)
	if err != nil {
		return err
	}
	if err := t.begin(ctx, settings, order.Join.Ticket); err != nil {
		return err
	}
	apis, schedulers := split(append(slices.Clone(order.Others), t.addresses))
	keys := t.replicaKeys(settings)
	keys["controller.address"], keys["scheduler.addresses"] = t.addresses.API, schedulers
	if text, err = yamlfile.Set(text, keys); err != nil {
		return err
	}
	if text, err = shared.Adopt(ctx, t.member.ClusterFile(), text, order.Settings); err != nil {
		return err
	}
	if err := t.checkAdopted(settings, text); err != nil {
		return err
	}
	if err := etcdembed.PrepareJoin(settings.Controller.StoreDirectory(), order.Join.Ticket, order.Join.Token, order.Join.Members); err != nil {
		return err
	}
	if err := directory.Save(settings, apis, schedulers); err != nil {
		return err
	}
	if settings, err = WriteClusterFile(t.member.ClusterFile(), text); err != nil {
		return err
	}
	if err := authority.Keys().Save(settings.PKI.CAKeyFile()); err != nil {
		return err
	}
	return t.certifyAndStart(ctx, settings, order.Settings.APINames)
}

// verifiedAuthority returns the key of an invitation, if it is that of the machine's CA.
func verifiedAuthority(pki config.PKI, key string) (*certs.Authority, error) {
	certificate, err := os.ReadFile(pki.CAFile())
	if err != nil {
		return nil, err
	}
	authority, err := certs.ParseAuthority(append(certificate, "\n"+key...))
	if err != nil {
		return nil, fmt.Errorf("%w: the cluster's key does not belong to the CA in %s (%w); run `ciao leave`, and join again",
			cluster.ErrConflict, pki.CAFile(), err)
	}
	return authority, nil
}

// begin stops the controller of an earlier promotion, whose identities may be revoked and whose
// store is no member any more, and then records the ticket.
func (t *task) begin(ctx context.Context, settings config.Cluster, ticket string) error {
	record, err := statefile.ReadJSON[promotion](promotionFile(settings.PKI))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		record.AddsWeb = settings.Web.Listen == ""
	case err != nil:
		return err
	case record.Ticket == ticket:
		return nil
	}
	if wasPromoted(settings) {
		if err := t.stopController(ctx, settings); err != nil {
			return err
		}
	}
	if err := shared.Forget(settings); err != nil {
		return err
	}
	record.Ticket = ticket
	return statefile.WriteJSON(promotionFile(settings.PKI), record, true)
}

// checkAdopted refuses settings with which this machine would not work like the other controllers.
func (t *task) checkAdopted(before config.Cluster, text string) error {
	settings, err := config.Parse(t.member.ClusterFile(), []byte(text))
	if err != nil {
		return err
	}
	if hook := settings.Ingress.DNSHook; hook != "" {
		if _, err := exec.LookPath(hook); err != nil {
			return fmt.Errorf("%w: the cluster's ingress.dns_hook is missing on this machine; install %s here", cluster.ErrNotFound, hook)
		}
	}
	if web := settings.Web; web.Listen != "" && !web.OnIngress() && before.Web.Listen == "" && !t.site.harnessed() {
		if listenFree("web.listen", web.Listen) != nil {
			return fmt.Errorf("%w: the cluster's web UI listens on %s, which is not available on this machine; stop the program that `ss -ltnp` shows",
				cluster.ErrConflict, web.Listen)
		}
	}
	return nil
}

// adopt restarts the daemons that the cluster's settings concern.
func (t *task) adopt(ctx context.Context, order api.TaskOrder) error {
	settings, text, err := t.member.read()
	if err != nil {
		return err
	}
	if !settings.Replicated() || !exists(settings.PKI.CAKeyFile()) {
		return errNoController
	}
	if text, err = shared.Adopt(ctx, t.member.ClusterFile(), text, order.Settings); err != nil {
		return err
	}
	if settings, err = WriteClusterFile(t.member.ClusterFile(), text); err != nil {
		return err
	}
	return t.certifyAndStart(ctx, settings, order.Settings.APINames)
}

func (t *task) certifyAndStart(ctx context.Context, settings config.Cluster, apiNames []string) error {
	authority, err := certifyController(settings, apiNames)
	if err != nil {
		return err
	}
	if !t.site.harnessed() { // a harness has its own users
		if err := IssueUser(authority, settings.PKI.AdminFile(), certs.User("admin", api.Admin)); err != nil {
			return err
		}
	}
	return t.site.apply(ctx)
}

func split(controllers []cluster.ControllerAddresses) (apis, schedulers []string) {
	for _, c := range controllers {
		apis, schedulers = append(apis, c.API), append(schedulers, c.Scheduler)
	}
	return apis, schedulers
}
