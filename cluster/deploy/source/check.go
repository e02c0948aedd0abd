package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/deploy"
	"github.com/ciaocloud/ciao/cluster/deploy/project"
)

// Check runs every check, and changes nothing. Problems of the source are refusals in the review;
// an error means that the cluster could not be asked.
func Check(ctx context.Context, c *client.Client, s Source, o Options) (*Review, error) {
	first, err := try(ctx, c, s, o)
	if err != nil {
		return nil, err
	}
	// An option overrides the refusals that vanish with it. Checks come in stages, so one option
	// can uncover refusals for another.
	review := first.Review
	for _, override := range []Override{ByForce, ByTakeOver, ByForce} {
		open := slices.ContainsFunc(review.Refusals, func(r Remark) bool { return r.Override == "" })
		if !first.translated || !open || o.with(override) == o {
			continue
		}
		next, err := try(ctx, c, s, o.with(override))
		if err != nil {
			return nil, err
		}
		if refusals, helped := overridden(review.Refusals, next.Refusals, override); helped {
			o, review.Refusals = o.with(override), refusals
			review.Steps, review.Orphans, review.Reverts = next.Steps, next.Orphans, next.Reverts
			review.Notes, review.Warnings = next.Notes, next.Warnings
		}
	}
	if len(review.Refusals) > 0 {
		review.Digest = ""
	}
	return &review, nil
}

func (o Options) with(override Override) Options {
	o.Force, o.TakeOver = o.Force || override == ByForce, o.TakeOver || override == ByTakeOver
	return o
}

// overridden marks the refusals that are absent with an option, and adds those that it uncovers.
func overridden(before, after []Remark, by Override) (all []Remark, helped bool) {
	for _, r := range before {
		if r.Override == "" && !slices.Contains(after, r) {
			r.Override, helped = by, true
		}
		all = append(all, r)
	}
	return append(all, slices.DeleteFunc(after, func(r Remark) bool { return slices.Contains(before, r) })...), helped
}

// try makes a dry run.
func try(ctx context.Context, c *client.Client, s Source, o Options) (*attempt, error) {
	a := &attempt{client: c, source: s, options: o, dry: true}
	a.observer = func(event deploy.Event) {
		if _, open := event.(project.LeftOpen); open {
			a.Open = true
		}
		if warning, ok := event.(deploy.Warning); ok {
			a.Warnings = append(a.Warnings, warning.Text)
		} else if note, ok := noteOf(event); ok {
			a.Notes = append(a.Notes, note)
		}
	}
	_, err := a.run(ctx)
	if outside, ok := errors.AsType[unreachable](err); ok {
		return nil, outside.error
	}
	refusals := refusalsOf(err)
	if err != nil && refusals == nil {
		return nil, err
	}
	a.Refusals = append(a.Refusals, refusals...)
	for _, step := range a.Steps {
		a.Notes = slices.DeleteFunc(a.Notes, func(note Remark) bool { return slices.Contains(step.Step.Notes, note.Text) })
	}
	return a, nil
}

// ErrPlanChanged means that a deployment would no longer do what the user has confirmed.
var ErrPlanChanged = fmt.Errorf("%w: the project has changed since you reviewed the plan; review it again", cluster.ErrConflict)

// Deploy stores and applies a source that Check has accepted with this digest, and waits until its
// services are up. A failure before the first change, such as [ErrPlanChanged], is a
// [deploy.UnchangedError]. A service that does not come up may be a [project.Failure].
func Deploy(ctx context.Context, c *client.Client, s Source, o Options, digest string, observer deploy.Observer) ([]project.ServiceOutcome, error) {
	a := &attempt{client: c, source: s, options: o, confirmed: digest, observer: observer}
	outcomes, err := a.run(ctx)
	if _, unchanged := errors.AsType[*deploy.UnchangedError](err); err != nil && !unchanged && !a.begun && ctx.Err() == nil {
		err = &deploy.UnchangedError{Err: err}
	}
	return outcomes, err
}
