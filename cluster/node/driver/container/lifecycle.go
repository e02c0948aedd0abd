package container

import (
	"context"
	"errors"
	"fmt"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Start starts the instance's container. If the container's network was removed, it gets another
// one.
func (d *Driver) Start(ctx context.Context, id string) error {
	err := d.start(ctx, id)
	if cluster.CauseOf(err) == cluster.CauseGrant {
		return err
	}
	if err != nil && full(err.Error()) {
		return fmt.Errorf("start the container of instance %s: %w", id, noRoom(cluster.ErrUnavailable, err))
	}
	if refusal := explainStart(err); refusal != nil {
		return refusal
	}
	if !cerrdefs.IsNotFound(err) {
		return classify("start the container of instance "+id, err)
	}
	found, known, lookup := d.inspect(ctx, id)
	switch {
	case lookup != nil:
		return lookup
	case !known || !d.owns(found.Config.Labels):
		return fmt.Errorf("start the container of instance %s: it was not created: %w", id, cluster.ErrNotFound)
	case isHooked(found):
		return classify("start the container of instance "+id, err)
	}
	network, err := d.networkAgain(ctx, id, found)
	if err != nil {
		return err
	}
	if err = d.reconnect(ctx, found, network); err == nil {
		err = d.start(ctx, id)
	}
	return classify("start the container of instance "+id, err)
}

func (d *Driver) start(ctx context.Context, id string) error {
	if err := d.ready(ctx); err != nil {
		return err
	}
	leave, err := d.starts.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	found, known, err := d.inspect(ctx, id)
	if err != nil {
		return err
	}
	if known && !found.State.Running {
		release, err := stageSubpaths(ctx, id, found)
		if err != nil {
			return err
		}
		defer release()
		if err := writeEtcFiles(found); err != nil {
			return err
		}
	}
	hooked := known && !found.State.Running && isHooked(found)
	if hooked {
		if err := d.expect(id, found); err != nil {
			return err
		}
	}
	launch := func() error {
		err := d.engine().ContainerStart(ctx, d.name(id), container.StartOptions{})
		if hooked {
			return d.checkPassed(ctx, id, err)
		}
		return err
	}
	d.logs.listen(ctx, id)
	begun := time.Now()
	err = launch()
	d.seen.started(id, begun, !errors.Is(classify("", err), cluster.ErrUnavailable))
	if err == nil || cerrdefs.IsNotFound(err) {
		return err
	}
	found, known, lookup := d.inspect(ctx, id)
	if lookup != nil || !known || !d.owns(found.Config.Labels) {
		return err
	}
	if found.State.Running || found.State.Paused {
		return err
	}
	if stale := staleCDIFile(found, err); stale != nil {
		return stale
	}
	was, ending := d.endOrphan(ctx, found.ID)
	if !was || ending != nil {
		return errors.Join(err, ending)
	}
	d.logs.listen(ctx, id)
	return launch()
}

// Stop sends the workload's stop signal, or the image's, or SIGTERM. SIGKILL follows after the
// grace time, rounded up to seconds.
func (d *Driver) Stop(ctx context.Context, id string, grace time.Duration) error {
	if err := d.ready(ctx); err != nil {
		return err
	}
	timeout := seconds(grace)
	ctx, cancel := context.WithTimeout(ctx, grace+slowCall)
	defer cancel()
	defer d.seen.asked(id)()
	err := d.engine().ContainerStop(ctx, d.name(id), container.StopOptions{Timeout: &timeout})
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	return classify("stop the container of instance "+id, err)
}

// Delete kills and removes the container with its files and anonymous volumes, and its uploaded
// image if no other container needs it. An engine network is kept for the next container.
func (d *Driver) Delete(ctx context.Context, id string) error {
	doing := "delete the container of instance " + id
	if err := d.awaitPending(ctx, id); err != nil {
		return classify(doing, err)
	}
	found, known, err := d.inspect(ctx, id)
	if err != nil {
		return err
	}
	if known && d.owns(found.Config.Labels) {
		d.images.leaveReceipt(ctx, found.Config.Labels)
		d.discarding.Store(id, ownVolumes(found, nil))
		if err := d.remove(ctx, id, found.ID, found.State.Running, withVolumes); err != nil {
			return classify(doing, err)
		}
		if found.Config.Image != d.keptImage(id) {
			if err := d.images.drop(ctx, found.Config.Image); err != nil {
				return err
			}
		}
	}
	if err := d.endLost(ctx, id); err != nil {
		return classify(doing, err)
	}
	// An engine that is killed during a removal may forget the container and keep its volumes.
	if volumes, left := d.discarding.Load(id); left {
		if err := d.removeVolumes(ctx, volumes.([]ownVolume)); err != nil {
			return err
		}
		d.discarding.Delete(id)
	}
	d.logs.forget(id)
	d.seen.change(id, func(o *observed) { *o = observed{} })
	if err := d.forgetHooked(ctx, id); err != nil {
		return err
	}
	if err := d.forgetKept(ctx, id); err != nil {
		return err
	}
	return d.releaseNetwork(ctx, id)
}

// endLost ends what is left of a container that an engine forgot when it was killed while it
// removed the container.
func (d *Driver) endLost(ctx context.Context, instance string) error {
	lost, leaving := d.leaving.Load(instance)
	if !leaving {
		return nil
	}
	if _, err := d.endOrphan(ctx, lost.(string)); err != nil {
		return err
	}
	d.leaving.Delete(instance)
	return nil
}

// removal says what becomes of the anonymous volumes that the engine made for a container.
type removal bool

const (
	keepVolumes removal = false
	withVolumes removal = true
)

// remove returns when the container is gone, whoever removes it. After an error, call endLost.
func (d *Driver) remove(ctx context.Context, instance, containerID string, running bool, how removal) error {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	if !running {
		if _, err := d.endOrphan(ctx, containerID); err != nil {
			return err
		}
	}
	d.leaving.Store(instance, containerID)
	for {
		err := d.engine().ContainerRemove(ctx, containerID, container.RemoveOptions{Force: true, RemoveVolumes: bool(how)})
		switch {
		case err == nil:
			d.leaving.Delete(instance)
			return nil
		case cerrdefs.IsNotFound(err):
			return d.endLost(ctx, instance)
		case !cerrdefs.IsConflict(err):
			return err
		}
		if waited := wait.Sleep(ctx, 50*time.Millisecond); waited != nil {
			return errors.Join(err, waited)
		}
	}
}
