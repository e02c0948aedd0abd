package apiserver

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/data/deletion"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

// Purging is embedded in the inputs of operations that delete data.
type Purging struct {
	Purge bool `query:"purge" doc:"erase the data at once; otherwise it is kept for a while, and can be undeleted"`
}

// removal is the input that deletes a resource with its data.
type removal struct {
	ForTenant
	Named
	Matching
	Purging
}

type undelete struct {
	ForTenant
	Named
	Body *api.Undelete
}

func (s *Server) registerDeletions(to audiences) {
	const tag = "deletions"
	serveReads(s, to, state.Deletions, deletionOf)
	handleEmpty(s, to.tenants, operation("delete-deletion", http.MethodDelete, "/deletions/{ref}", "Erase deleted data now", tag),
		deleting(s.config.Controller.PurgeDeletion))
	for _, noun := range []string{"volume", "instance"} {
		summary := "Bring back the newest deleted " + noun + " with this name or id, or the deletion with this id"
		handle(s, to.oneTenant, action("undelete-"+noun, "/"+noun+"s/{ref}/undelete", summary, tag),
			func(ctx context.Context, in *undelete) (api.Undeleted, error) { return s.undelete(ctx, noun, in) })
	}
}

func (s *Server) undelete(ctx context.Context, noun string, in *undelete) (api.Undeleted, error) {
	tenant, body := scopeOf(ctx), cmp.Or(in.Body, &api.Undelete{})
	result, err := s.config.Controller.Undelete(ctx, deletion.Request{Tenant: tenant, Noun: noun, Ref: in.Ref, As: body.As, Replace: body.Replace})
	callOf(ctx).noteFlag("--replace", body.Replace)
	return api.Undeleted{
		ID:        result.ID,
		Name:      result.Name,
		Tenant:    tenant,
		Deletion:  deletionOf(result.Deletion),
		Restore:   result.Restore.ID,
		Replacing: result.Replacing,
		Warnings:  result.Restore.Warnings,
	}, err
}

func deletionOf(d cluster.Deletion) api.Deletion {
	shown := api.Deletion{ID: d.ID, Tenant: d.Tenant, SizeMiB: deletion.SizeMiB(d), Node: d.Node, Deleted: d.Deleted, Expires: d.Expires, Returned: d.Superseded}
	shown.Type, shown.Original, shown.Name = d.Subject.Identify()
	shown.Data = each(d.Parts, func(p cluster.Part) string {
		if p.Role == cluster.PartVolume {
			return string(p.Content)
		}
		return cmp.Or(p.Target, string(p.Role))
	})
	if i := d.Subject.Instance; i != nil {
		shown.Member, shown.Project = i.Service != "", i.Labels[cluster.ComposeProjectLabel]
		shown.Awaited = d.Awaited && shown.Member
	} else if len(d.Subject.Volumes) > 0 {
		shown.Project = d.Subject.Volumes[0].Owner
	}
	return shown
}

func (s *Server) volumeOutlook(v cluster.Volume) deletion.Outlook {
	outlook := deletion.OfVolume(s.config.Controller.View(), s.config.Controller.Site(), v)
	if v.Shared() {
		return outlook
	}
	return s.onNode(v.Node, outlook)
}

func (s *Server) instanceOutlook(i cluster.Instance) deletion.Outlook {
	return s.onNode(i.Node, deletion.OfInstance(s.config.Controller.View(), s.config.Controller.Site(), i))
}

func (s *Server) onNode(node string, outlook deletion.Outlook) deletion.Outlook {
	if outlook != deletion.Kept {
		return outlook
	}
	sample, _ := s.config.Controller.NodeStatistics(node)
	return outlook.Given(sample.Disk)
}

// keptFor returns how long data will be kept after its deletion, given its outlook.
func (s *Server) keptFor(outlook deletion.Outlook) cluster.Duration {
	if outlook != deletion.Kept {
		return 0
	}
	return cluster.Duration(s.config.Controller.Site().KeepDeleted)
}

// note records the flag in the audit log.
func (p Purging) note(ctx context.Context) { callOf(ctx).noteFlag("--purge", p.Purge) }

// maxUndos bounds the values of api.UndoHeader in a response.
const maxUndos = 20

// tellUndo tells the caller how to recover the data that it has deleted.
func tellUndo(ctx context.Context, outlook deletion.Outlook, undo api.Undo) {
	c := callOf(ctx)
	switch outlook {
	case deletion.TooOld:
		undo.How = api.UndoUnsupported
	case deletion.NoRoom:
		undo.How = api.UndoUnlikely
	}
	if len(c.undos) >= maxUndos {
		undo.Name = "*"
	}
	if outlook != deletion.Nothing && !slices.Contains(c.undos, undo) {
		c.undos = append(c.undos, undo)
	}
}

func (s *Server) tellUndoInstances(ctx context.Context, deleted ...cluster.Instance) {
	view := s.config.Controller.View()
	for _, i := range deleted {
		undo := api.Undo{Type: "instance", Name: i.Name, How: api.UndoPlain}
		outlook := s.instanceOutlook(i)
		if outlook == deletion.Nothing {
			continue
		}
		if service, err := state.Services.Get(view, i.Service); err == nil && !service.Deleting && slices.Contains(service.Numbers, i.Number) {
			undo.How = api.UndoReplace
		}
		tellUndo(ctx, outlook, undo)
	}
}

// tellUndoMembers is tellUndo for the instances that deleting or scaling a service removes.
func (s *Server) tellUndoMembers(ctx context.Context, service cluster.Service, members []cluster.Instance) {
	for _, i := range members {
		if !service.Purge && (service.Deleting || !i.Member.Kept && !slices.Contains(service.Numbers, i.Number)) {
			s.tellUndoInstances(ctx, i)
		}
	}
}

// tellPurged reports how many deletions were purged with a tenant or a node, unless err is set. It
// returns err.
func tellPurged(ctx context.Context, noun string, count int, err error) error {
	if count > 0 && err == nil {
		tellUndo(ctx, deletion.Kept, api.Undo{Type: noun, Name: strconv.Itoa(count), How: api.UndoPurged})
	}
	return err
}

// countDeletions counts the deletions of a tenant or on a node.
func (s *Server) countDeletions(index, id string) (count int) {
	for d := range state.Deletions.By(s.config.Controller.View(), index, id) {
		if !d.Purging {
			count++
		}
	}
	return count
}
