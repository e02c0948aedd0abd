package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	shared "github.com/ciaocloud/ciao/cluster/controller/ha/members/settings"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
	"github.com/ciaocloud/ciao/internal/statefile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// erase makes a controller's machine a plain node. Its record of a promotion goes last.
func (t *task) erase(ctx context.Context, order api.TaskOrder) error {
	settings, text, err := t.member.read()
	if err != nil || !wasPromoted(settings) {
		return err
	}
	if len(order.Others) == 0 || !settings.Replicated() && exists(settings.PKI.CAKeyFile()) {
		return fmt.Errorf("%w: this machine runs the only controller of its store, so it erases nothing; `ciao leave` ends the cluster", cluster.ErrConflict)
	}
	record, err := statefile.ReadJSON[promotion](promotionFile(settings.PKI))
	if errors.Is(err, fs.ErrNotExist) { // `ciao init` has set the machine up
		err = statefile.WriteJSON(promotionFile(settings.PKI), record, true)
	}
	if err != nil {
		return err
	}
	apis, schedulers := split(order.Others)
	if err := directory.Save(settings, apis, schedulers); err != nil {
		return err
	}
	if err := t.stopController(ctx, settings); err != nil {
		return err
	}
	if err := t.eraseData(ctx, settings); err != nil {
		return err
	}
	if settings.Replicated() {
		if text, err = plainNode(settings, text, order.Others, record.AddsWeb); err != nil {
			return err
		}
	}
	if settings, err = WriteClusterFile(t.member.ClusterFile(), text); err != nil {
		return err
	}
	if err := errors.Join(shared.Erase(settings), t.site.apply(ctx)); err != nil {
		return err
	}
	_ = syscall.Rmdir(settings.Controller.Directory) // it fails if a restore has left a backup there
	return os.RemoveAll(promotionFile(settings.PKI))
}

// stopController stops the controller and the scheduler for good.
func (t *task) stopController(ctx context.Context, settings config.Cluster) error {
	if err := removeControllerKeys(settings.PKI); err != nil {
		return err
	}
	return t.site.apply(ctx)
}

// removeControllerKeys removes the CA's key, and the certificates for which the controller and the
// scheduler are started. The key goes first, so that `ciao init` cannot issue them again.
func removeControllerKeys(pki config.PKI) error {
	files := []string{pki.CAKeyFile(), pki.AdminFile()}
	for _, name := range []string{config.ControllerCertificate, config.SchedulerCertificate, config.APICertificate} {
		files = append(files, pki.CertificateFile(name), pki.KeyFile(name))
	}
	for _, file := range files {
		if err := os.RemoveAll(file); err != nil {
			return err
		}
	}
	return statefile.SyncDirectory(pki.Directory)
}

// eraseData removes the store, the images and the caches of a stopped controller.
func (t *task) eraseData(ctx context.Context, settings config.Cluster) error {
	if !t.site.harnessed() { // in a harness, all controllers have the same mark
		if err := sandbox.Release(ctx, sandbox.ControllerMark(settings.Name)); err != nil {
			return err
		}
	}
	return errors.Join(
		etcdembed.Erase(settings.Controller.StoreDirectory()),
		os.RemoveAll(settings.Controller.ImagesDirectory()),
		os.RemoveAll(filepath.Join(settings.Controller.Directory, "restic")),
	)
}

// plainNode returns the text of a controller's cluster file for a node that uses the others.
func plainNode(settings config.Cluster, text string, others []cluster.ControllerAddresses, dropWeb bool) (string, error) {
	apis, schedulers := split(others)
	keys := map[string]any{"controller.address": apis[0], "scheduler.addresses": schedulers}
	open := slices.DeleteFunc(slices.Clone(settings.Network.Open), func(port string) bool { return slices.Contains(controllerPorts(settings), port) })
	if len(open) != len(settings.Network.Open) {
		keys["network.open"] = open
	}
	text, err := yamlfile.Set(text, keys)
	if err != nil {
		return "", err
	}
	if dropWeb {
		return withoutReplica(text, "web")
	}
	return withoutReplica(text)
}

// withoutReplica removes the replication keys, and any further keys, from a cluster file.
func withoutReplica(text string, further ...string) (string, error) {
	return yamlfile.Remove(text, append(further, "controller.store.listen", "scheduler.standby")...)
}
