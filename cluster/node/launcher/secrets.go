package launcher

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// errNoSecrets makes a start wait without limit. Otherwise an outage of the controllers would fail
// the instances of a node that reboots meanwhile.
var errNoSecrets = errors.New("waits for a controller to deliver its secrets")

// secretsWait bounds a request to one controller, before the time scale.
const secretsWait = 15 * time.Second

// noteController remembers the address of the controller that has most recently sent one.
func (l *Launcher) noteController(address string) {
	if address != "" {
		l.controller.Store(&address)
	}
}

// secretsDirectory returns the directory of the instance's secrets, which may be empty.
func (j *job) secretsDirectory() (string, error) {
	store := j.launcher.config.SecretStore
	if store == nil || len(j.record.Spec.Secrets) == 0 {
		return "", nil
	}
	directory, err := store.values(j.record.ID)
	if err == nil {
		err = driver.ReserveSecrets(directory, *j.record.Spec)
	}
	return directory, driver.Classify(cluster.Wrap(err, "store its secrets"))
}

// secrets fetches the instance's secrets, once for each generation and boot, and returns their
// directory.
func (j *job) secrets(ctx context.Context, progress func(step, message string)) (string, error) {
	r, store := &j.record, j.launcher.config.SecretStore
	if len(r.Spec.Secrets) == 0 || store != nil && store.has(r.ID, r.Generation) {
		return j.secretsDirectory()
	}
	progress("secrets", "")
	fetched, err := j.fetchSecrets(ctx)
	if err != nil || store == nil {
		return "", err
	}
	values := map[string][]byte{}
	for _, name := range r.Spec.Secrets {
		value, found := fetched[name]
		var problems cluster.Problems
		if problems.AddSecretName("", name); !found || len(problems) > 0 {
			return "", fmt.Errorf("%w: the controller did not deliver the secret %.70q; check `ciao list secrets`", cluster.ErrNotFound, name)
		}
		values[name] = value
	}
	if err := store.put(r.ID, r.Generation, *r.Spec, values); err != nil {
		return "", driver.Classify(fmt.Errorf("store its secrets: %w", err))
	}
	return j.secretsDirectory()
}

func (j *job) fetchSecrets(ctx context.Context) (map[string][]byte, error) {
	fetch := j.launcher.config.Secrets
	if fetch == nil {
		return nil, fmt.Errorf("%w: this node cannot fetch secrets", cluster.ErrInvalid)
	}
	values, err := askControllers(ctx, j, secretsWait, func(ctx context.Context, controller string) (map[string][]byte, error) {
		return fetch(ctx, controller, j.record.ID)
	})
	if errors.Is(err, errNoSecrets) {
		return nil, err
	}
	return values, cluster.Wrap(err, "fetch its secrets")
}

// askControllers asks the present leader, and then the controller that sent the start. That one may
// be gone by the time the node reboots. errNoSecrets: neither answered.
func askControllers[T any](ctx context.Context, j *job, limit time.Duration, ask func(ctx context.Context, controller string) (T, error)) (answer T, err error) {
	addresses := []string{j.record.SecretsAt}
	if latest := j.launcher.controller.Load(); latest != nil {
		addresses = slices.Compact([]string{*latest, j.record.SecretsAt})
	}
	for _, address := range addresses {
		limited, cancel := context.WithTimeout(ctx, j.launcher.config.scaled(limit))
		answer, err = ask(limited, address)
		cancel()
		if err == nil || classify(create, driver.Classify(err)) != unavailable {
			return answer, err
		}
	}
	return answer, fmt.Errorf("%w: %w", errNoSecrets, err)
}

// dropSecrets erases the secrets of an instance that will not run again in this generation. It
// does so only once, because the engine cannot open the instance's files meanwhile.
func (o *owner) dropSecrets() {
	m, store := &o.machine, o.launcher.config.SecretStore
	ended := slices.Contains([]cluster.State{cluster.Stopped, cluster.Exited, cluster.Failed}, m.state()) && !m.incoming
	// a stop is reported while the carrier is looked at once more
	quiet := m.running == idle || m.running == look && m.state() == cluster.Stopped
	o.erased = o.erased && ended
	if store == nil || len(o.record.Spec.Secrets) == 0 || !ended || !quiet || o.erased {
		return
	}
	if _, err := store.clear(o.id, *o.record.Spec); err != nil {
		o.launcher.logger.Warn("cannot erase the secrets of an instance that has ended", "instance", o.id, "error", err)
		return
	}
	o.erased = true
}

// removeSecrets removes all that the store has of an instance.
func (l *Launcher) removeSecrets(id string) error {
	if store := l.config.SecretStore; store != nil {
		return store.remove(id)
	}
	return nil
}

// collectSecrets removes the secrets of instances without a record. No owner may be running.
func (l *Launcher) collectSecrets(kept []record) {
	if l.config.SecretStore == nil {
		return
	}
	known := maps.Clone(l.unreadable)
	for _, r := range kept {
		known[r.ID] = true
	}
	if err := l.config.SecretStore.collect(func(id string) bool { return known[id] }); err != nil {
		l.logger.Warn("cannot remove the secrets of deleted instances", "error", err)
	}
}
