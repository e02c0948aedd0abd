package recoverytest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/backup/backuptest"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/ssntp"
)

// runTask is a task.Runner. A task takes a second and takes effect halfway, so an interruption may
// come before or after that.
func (f *fleet) runTask(ctx context.Context, id string, request task.Request, _ task.Report) (result task.Result, err error) {
	n := f.node(id)
	unlock := f.oracle.lock()
	deaths, slow := n.deaths, f.slowRestores
	unlock()
	if slow && request.Restore != nil {
		loop.Sleep(ctx, 6*time.Second)
	}
	half := func(then func()) bool {
		loop.Sleep(ctx, time.Second/2)
		defer f.oracle.lock()()
		if ctx.Err() != nil || n.dead || n.deaths != deaths {
			return false
		}
		then()
		return true
	}
	if !half(func() { result, err = f.perform(ctx, n, request) }) || !half(func() {}) {
		return task.Result{}, task.Interrupted(errors.New("the connection has ended"))
	}
	return result, err
}

func (f *fleet) perform(ctx context.Context, n *node, r task.Request) (result task.Result, err error) {
	switch {
	case r.Resize != nil:
		result.Running = r.Resize.To.Resources
	case r.Snapshot != nil:
		return f.snapshot(n, *r.Snapshot)
	case r.DeleteSnapshot != nil:
		delete(n.snapshots, r.DeleteSnapshot.ID)
	case r.Backup != nil:
		return f.backUp(ctx, n, r)
	case r.Maintain != nil:
		return f.repository.Run(ctx, n.id, r, nil)
	case r.SetAside != nil:
		return f.setAside(n, *r.SetAside), nil
	case r.Restore != nil:
		return result, f.restore(n, *r.Restore)
	case r.Purge != nil:
		for _, id := range r.Purge.Local {
			delete(n.trash, id)
		}
	case r.Collect != nil:
		for _, id := range n.waiting() {
			if slices.Contains(r.Collect.Instances, id) {
				f.discard(n, n.own, id, "", 0)
			}
		}
		result.Stock = task.Stock{Snapshots: slices.Collect(maps.Keys(n.snapshots)), Instances: n.waiting()}
	case r.Move != nil:
		return f.move(n, *r.Move)
	}
	return result, nil
}

// capture reads data at one instant. The VOLUME directory comes last.
func (n *node) capture(what task.Capture) (parts []cluster.Part, data []datum, err error) {
	for _, part := range what.Volumes {
		d, exists := n.volumes[part.Volume]
		if !exists || n.sealed(part.Volume) {
			return nil, nil, cluster.NotFound("volume", part.Name)
		}
		parts, data = append(parts, part), append(data, d)
	}
	i := n.instances[what.Instance]
	switch d, exists := n.own[what.Instance]; {
	case what.Instance == "":
	case i == nil && !exists, n.sealed(what.Instance):
		return nil, nil, cluster.NotFound("instance", what.Instance)
	case exists && (i == nil || i.usesOwn()):
		parts, data = append(parts, cluster.Part{Role: cluster.PartImageVolume, Target: volumePath, Content: cluster.ContentFiles, SizeMiB: 1}), append(data, d)
	}
	return parts, data, nil
}

func (f *fleet) snapshot(n *node, request task.Snapshot) (task.Result, error) {
	if _, exists := n.snapshots[request.ID]; !exists {
		parts, data, err := n.capture(request.Capture)
		if err != nil {
			return task.Result{}, err
		}
		for k := range parts {
			parts[k].ID = strconv.Itoa(k)
		}
		n.snapshots[request.ID] = task.Result{Parts: parts, Taken: time.Now()}
		f.oracle.copied("snapshot", request.ID, parts, data)
	}
	return n.snapshots[request.ID], nil
}

func (f *fleet) backUp(ctx context.Context, n *node, request task.Request) (task.Result, error) {
	what := *request.Backup
	parts, data, err := n.capture(what.Capture)
	if err != nil {
		return task.Result{}, err
	}
	what.Capture, request.Backup = task.Capture{Volumes: parts}, &what
	result, err := f.repository.Run(ctx, n.id, request, nil)
	f.oracle.copied("backup", what.Manifest.ID, result.Parts, data)
	return result, err
}

func (f *fleet) inRepository(backup string) (has bool) {
	f.repository.With(repositoryAddress, func(r *backuptest.Repository) { _, has = r.Manifests[backup] })
	return has
}

func (f *fleet) setAside(n *node, request task.SetAside) (result task.Result) {
	if slices.ContainsFunc(request.Instances, func(id string) bool { return n.instances[id] != nil }) {
		return task.Result{Refusal: "the node still has the instance"}
	}
	for volume, deletion := range request.Deletions {
		if _, kept := n.trash[deletion]; kept || !n.restores[request.Restore] && f.discard(n, n.volumes, volume, deletion, request.Keep) {
			result.Kept = append(result.Kept, volume)
		}
	}
	return result
}

func (f *fleet) restore(n *node, request task.Restore) error {
	target := func(p cluster.Part) (string, map[string]datum) {
		if p.Role == cluster.PartVolume {
			return p.Volume, n.volumes
		}
		return request.Instance, n.own
	}
	lacks := func(p cluster.Part) bool { id, in := target(p); return in[id] == datum{} }
	if n.restores[request.ID] && !slices.ContainsFunc(request.Parts, lacks) {
		return nil
	}
	source := request.Source.ID()
	from := f.oracle.copy(source)
	deleted, inTrash := n.trash[source]
	if _, has := n.snapshots[source]; !has && !inTrash && (from == nil || !f.inRepository(from.manifest)) {
		return cluster.NotFound("copy", source)
	}
	for _, part := range request.Parts {
		id, in := target(part)
		for user, i := range n.instances {
			if n.runs(user) && (user == id || i.mounts(id)) {
				f.oracle.fail(oneInstant, "%s runs while its data is restored", i.Name)
			}
		}
		d := deleted.datum
		if !inTrash {
			d = from.parts[part.ID]
		}
		in[id] = f.oracle.restore(n, id, d, from)
	}
	if !request.KeepDeletion {
		delete(n.trash, source)
	}
	n.restores[request.ID] = true
	return nil
}

// attempt is a node's part in a move.
type attempt struct {
	task.Attempt
	cargo *node // a copy of what moves, once the source is sealed
}

// sealed reports whether a move has frozen an instance or a volume on its source.
func (n *node) sealed(id string) bool {
	for _, a := range n.attempts {
		if a.From == n.id && a.cargo != nil && (slices.Contains(a.Instances, id) || slices.Contains(a.Volumes, id)) {
			return true
		}
	}
	return false
}

func newAttempt(m task.Move) *attempt {
	a := task.Attempt{ID: m.Attempt, From: m.Ticket.From, To: m.Ticket.To}
	for _, i := range m.MoveSet.Instances {
		a.Instances = append(a.Instances, i.Start.Instance)
	}
	for _, v := range m.MoveSet.Volumes {
		a.Volumes = append(a.Volumes, v.Volume)
	}
	for _, s := range m.MoveSet.Snapshots {
		a.Snapshots = append(a.Snapshots, s.ID)
	}
	return &attempt{Attempt: a}
}

func (f *fleet) move(n *node, m task.Move) (result task.Result, err error) {
	a := n.attempts[m.Attempt]
	switch m.Step {
	case task.MoveExpect, task.MoveBegin:
		n.attempts[m.Attempt] = newAttempt(m)
	case task.MoveCopy, task.MoveFinish:
		if a == nil || f.node(a.To).attempts[a.ID] == nil {
			return result, cluster.WithCause(errors.New("the session has ended"), cluster.CauseInterrupted)
		}
		if m.Step == task.MoveFinish {
			a.cargo = &node{own: only(n.own, a.Instances), volumes: only(n.volumes, a.Volumes), snapshots: only(n.snapshots, a.Snapshots)}
			f.node(a.To).attempts[a.ID].cargo = a.cargo
		}
	case task.MoveInstall:
		if a == nil {
			return result, cluster.NotFound("attempt", m.Attempt)
		}
		if !a.Installed {
			f.oracle.note("    %s installs a move", n.name)
			a.Installed, a.Tokens = true, m.Tokens
			maps.Copy(n.own, a.cargo.own)
			maps.Copy(n.volumes, a.cargo.volumes)
			maps.Copy(n.snapshots, a.cargo.snapshots)
			maps.Copy(n.tokens, m.Tokens)
		}
	case task.MoveDrop:
		if a != nil {
			n.drop(a)
		}
	case task.MoveDiscard:
		if result.Installed = a != nil && a.Installed; !result.Installed {
			delete(n.attempts, m.Attempt)
		}
	case task.MoveForget:
		delete(n.attempts, m.Attempt)
	case task.MoveRelease:
		delete(n.attempts, m.Attempt)
		for id := range n.instances {
			if a != nil && a.cargo != nil && slices.Contains(a.Instances, id) { // it resumes
				f.tell(n.id, ssntp.InstanceState, n.report(id, 0))
			}
		}
	case task.MoveList:
		for _, a := range n.attempts {
			result.Attempts = append(result.Attempts, a.Attempt)
		}
	}
	return result, nil
}

// drop erases what has moved away.
func (n *node) drop(a *attempt) {
	for _, id := range slices.Concat(a.Instances, a.Volumes, a.Snapshots) {
		delete(n.instances, id)
		delete(n.own, id)
		delete(n.volumes, id)
		delete(n.tokens, id)
		delete(n.snapshots, id)
	}
	delete(n.attempts, a.ID)
}

func only[V any](all map[string]V, keys []string) map[string]V {
	some := maps.Clone(all)
	maps.DeleteFunc(some, func(key string, _ V) bool { return !slices.Contains(keys, key) })
	return some
}
