package restore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/data/subject"
	"github.com/ciaocloud/ciao/cluster/controller/loop"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/task"
)

// askAgain is how often a node is asked whether it has deleted its copy of an instance.
const askAgain = time.Second

// setAside turns the node's existing copies of the targets into deletions, unless a snapshot keeps
// them, and returns the deletions' ids. The node may be a lost one that has returned, so its copies
// may be newer than the source.
func (l *runner) setAside(ctx context.Context, r cluster.Restore) (deletions []string, err error) {
	for {
		request := look(l.env.Store.Latest(), r).superseded(l.env.Site)
		if len(request.Instances)+len(request.Deletions) == 0 {
			return nil, nil
		}
		result, err := l.calls.Run(ctx, loop.Call{Node: r.Node, Request: task.Request{Key: r.ID, Tenant: r.Tenant, SetAside: &request}, Note: noteOn(r.ID)})
		if err != nil {
			return nil, err
		}
		if result.Refusal == "" {
			return l.recordKept(ctx, r, request, result.Kept)
		}
		err = l.change(ctx, r.ID, func(tx store.Tx, s situation) error {
			if reason := state.Clip(result.Refusal); reason != s.restore.Reason {
				return noteOn(r.ID)(tx, loop.Status{Reason: reason})
			}
			return nil
		})
		if loop.Sleep(ctx, askAgain); err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, ctx.Err())
		}
	}
}

// superseded lists the targets, and their instances, that the node may still have from before it
// was lost. It is pure.
func (s situation) superseded(site state.Site) task.SetAside {
	r := s.restore
	request := task.SetAside{Restore: r.ID, Keep: max(site.KeepDeleted, subject.KeepUnreplaced), Deletions: map[string]string{}}
	if r.Intact {
		return request
	}
	for _, v := range s.volumes {
		kept := s.before != nil && slices.ContainsFunc(s.before.Parts, func(p cluster.Part) bool { return p.Volume == v.ID })
		if !v.Shared() && !kept {
			request.Deletions[v.ID] = uuid.NewSHA1(uuid.Nil, []byte(r.ID+"/"+r.Node+"/"+v.ID)).String()
		}
	}
	for _, i := range s.users {
		if subject.Superseded(i, r.Node) { // the reconciler deletes it
			request.Instances = append(request.Instances, i.ID)
		}
	}
	return request
}

func (l *runner) recordKept(ctx context.Context, r cluster.Restore, request task.SetAside, volumes []string) (deletions []string, err error) {
	for id, deletion := range request.Deletions {
		if !slices.Contains(volumes, id) {
			continue
		}
		_, err := l.env.Store.Update(ctx, func(tx store.Tx) error {
			v, err := state.Volumes.Get(tx, id)
			if err != nil {
				return nil // the node erases it in time
			}
			d := subject.DeletedVolume(deletion, v, r.Node)
			d.Superseded = true
			return subject.RecordDeletion(tx, d, request.Keep, true)
		})
		if err != nil {
			return nil, err
		}
		deletions = append(deletions, deletion)
	}
	return deletions, nil
}
