package move

import (
	"context"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// begin finds the data, and offers it to the target.
func (s *source) begin(ctx context.Context) (result task.Result, err error) {
	s.progress.report = func(p cluster.CopyProgress) { s.current.Load().report(p) }
	if s.attempt.converts() {
		return result, s.beginConversion(ctx)
	}
	if s.link, err = s.config.Port.Connect(ctx, s.request.Attempt, s.request.Ticket, s.request.Address); err != nil {
		return result, err
	}
	context.AfterFunc(ctx, func() { _ = s.link.Close() }) // it ends blocked reads and writes
	s.link.Limit(s.bandwidth())
	conn, err := s.link.Stream(ctx, controlStream)
	if err != nil {
		return result, err
	}
	control := newControl(conn)
	s.workers.Go(func() { s.listen(control) })
	if result.Live, err = s.describe(ctx); err != nil {
		return result, err
	}
	if err := s.create(s.attempt, s.manifest); err != nil {
		return result, err
	}
	if err := control.Encode(s.manifest); err != nil {
		return result, err
	}
	if err := s.expect(ctx, accepted); err != nil {
		return result, err
	}
	return result, s.openCopies(ctx)
}

// describe builds the manifest, and reports whether all running instances move live.
func (s *source) describe(ctx context.Context) (live bool, err error) {
	for _, i := range s.request.MoveSet.Instances {
		if i.Running && i.Start.Spec.OnExit == cluster.RunOnce {
			return false, fmt.Errorf("%w: instance %s runs only once, so it cannot be interrupted; wait until it has ended", cluster.ErrConflict, i.Start.Name)
		}
	}
	if s.manifest, err = s.survey(ctx, s.request.MoveSet); err != nil {
		return false, err
	}
	for n, p := range s.manifest.Parts {
		if s.manifest.Parts[n].Bytes, err = p.measure(ctx); err != nil {
			return false, cluster.Wrap(err, "measure %s", p.name)
		}
	}
	s.manifest.Images = map[string][]string{}
	for _, i := range s.request.MoveSet.Instances {
		if s.manifest.Images[i.Start.Instance], err = s.identifyImage(ctx, i.Start); err != nil {
			return false, err
		}
		if i.Start.Image != nil { // the target's engine loads an uploaded image only at the start
			if err := s.checkDeclared(ctx, i.Start, s.manifest.Parts); err != nil {
				return false, err
			}
		}
	}
	var migrating []string
	for n, one := range s.manifest.VMs {
		if !one.Running || s.request.Options.Restart {
			continue
		}
		if s.manifest.VMs[n].Blueprint, err = s.migrator().Blueprint(ctx, one.ID); err != nil {
			return false, err
		}
		migrating = append(migrating, one.ID)
	}
	stops := func(i task.MovingInstance) bool { return i.Running && !slices.Contains(migrating, i.Start.Instance) }
	return len(migrating) > 0 && !slices.ContainsFunc(s.request.MoveSet.Instances, stops), nil
}
