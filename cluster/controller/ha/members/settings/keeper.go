package settings

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

const (
	// apiNamesKey stands for the names of `ciao init --api-name` among the keys that differ.
	apiNamesKey = "--api-name"
	// filesPeriod is how often a Keeper looks for a renewed certificate or a new API name.
	filesPeriod = 10 * time.Second
)

// Row holds the cluster's settings in the store. It is an interface so that package install, which
// adopts settings, does not depend on the controller's tables.
type Row interface {
	// Get fails with ErrNotFound if no settings are stored.
	Get(store.Reader) (text []byte, err error)
	Put(tx store.Tx, text []byte) error
}

// Keeper compares a running controller's settings with the cluster's.
type Keeper struct {
	Store  store.Store
	Row    Row
	Config config.Cluster // as the controller read it at its start
	Logger *slog.Logger   // for Run; may be nil
}

// Run repeats Publish until ctx ends, because files change without a restart of the controller.
func (k *Keeper) Run(ctx context.Context) error {
	for failing := false; wait.Sleep(ctx, filesPeriod) == nil; {
		err := k.Publish(ctx)
		if err != nil && !failing && ctx.Err() == nil && k.Logger != nil {
			k.Logger.Warn("cannot share this controller's settings; retrying", "error", err)
		}
		failing = err != nil
	}
	return nil
}

// Publish stores the controller's settings if the cluster has none, and otherwise its edits. An
// edit with an unusable file waits until that is corrected; the web daemon reports such a file.
func (k *Keeper) Publish(ctx context.Context) error {
	lock, err := lockRecord(ctx, k.Config)
	if err != nil {
		return err
	}
	defer lock.Close()
	own := read(k.Config)
	r, err := readRecord(k.Config)
	if err != nil {
		return err
	}
	edited, unedited := r.classify(k.Config.PKI, own)
	edited = slices.DeleteFunc(edited, func(one key) bool { return own.broken[one.group] != nil })
	var stored cluster.ControllerSettings
	_, err = k.Store.Update(ctx, func(tx store.Tx) (err error) {
		stored, err = k.store(tx, own, edited)
		return err
	})
	if err != nil {
		return cluster.Wrap(err, "store the controllers' settings")
	}
	before := maps.Clone(r.Known)
	for _, one := range slices.Concat(edited, unedited) {
		if r.Known[one.path] == nil || one.same(own.ControllerSettings, stored) {
			r.Known[one.path] = []string{one.digest(own.ControllerSettings)}
		}
	}
	if maps.EqualFunc(before, r.Known, slices.Equal) {
		return nil
	}
	return r.write(k.Config)
}

// store adds edits and API names to the cluster's settings, and returns the result.
func (k *Keeper) store(tx store.Tx, own local, edited []key) (cluster.ControllerSettings, error) {
	stored, err := k.open(tx)
	if errors.Is(err, cluster.ErrNotFound) {
		if err := own.problem(); err != nil {
			return stored, err
		}
		return own.ControllerSettings, k.seal(tx, own.ControllerSettings)
	}
	if err != nil {
		return stored, err
	}
	changed := false
	for _, one := range edited {
		changed = changed || !one.same(own.ControllerSettings, stored)
		copyEntry(stored.Keys, own.Keys, one.path)
		copyEntry(stored.Files, own.Files, one.path)
	}
	for _, name := range own.APINames {
		if !slices.Contains(stored.APINames, name) {
			stored.APINames, changed = append(stored.APINames, name), true
		}
	}
	if !changed {
		return stored, nil
	}
	return stored, k.seal(tx, stored)
}

func copyEntry[T any](to, from map[string]T, path string) {
	if value, found := from[path]; found {
		to[path] = value
	} else {
		delete(to, path)
	}
}

func (k *Keeper) seal(tx store.Tx, s cluster.ControllerSettings) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return k.Row.Put(tx, text)
}

func (k *Keeper) open(r store.Reader) (cluster.ControllerSettings, error) {
	s := cluster.ControllerSettings{Keys: map[string]string{}, Files: map[string][]byte{}}
	text, err := k.Row.Get(r)
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(text, &s)
}

// Stored returns the cluster's settings. If there are none, as after a restore, it stores this
// controller's.
func (k *Keeper) Stored(ctx context.Context) (cluster.ControllerSettings, error) {
	if _, err := k.Row.Get(k.Store.Latest()); errors.Is(err, cluster.ErrNotFound) {
		if err := k.Publish(ctx); err != nil {
			return cluster.ControllerSettings{}, err
		}
	}
	return k.open(k.Store.Latest())
}

// Differing returns the keys that the controller has yet to adopt.
func (k *Keeper) Differing(r store.Reader) (paths []string) {
	own := read(k.Config) // before the record, which an adoption writes first
	stored, notStored := k.open(r)
	known, unknown := readRecord(k.Config)
	if notStored != nil || unknown != nil { // Publish reports these
		return nil
	}
	_, unedited := known.classify(k.Config.PKI, own)
	for _, one := range unedited {
		if !one.same(own.ControllerSettings, stored) {
			paths = append(paths, one.path)
		}
	}
	certificate, err := certs.LoadCertificate(k.Config.PKI.CertificateFile(config.APICertificate))
	if err == nil && slices.ContainsFunc(stored.APINames, func(name string) bool { return certificate.VerifyHostname(name) != nil }) {
		paths = append(paths, apiNamesKey)
	}
	return paths
}
