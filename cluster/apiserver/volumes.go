package apiserver

import (
	"context"
	"net/http"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller"
	"github.com/ciaocloud/ciao/cluster/controller/state"
)

type attachVolume struct {
	ForTenant
	Named
	Matching
	Body api.AttachVolume
}

func (s *Server) registerVolumes(to audiences) {
	const tag = "volumes"
	cases := s.config.Controller
	handle(s, to.owners, operation("create-volume", http.MethodPost, "/volumes", "Create a volume: empty, or a copy of an image or a volume", tag), s.createVolume)
	serveReads(s, to, controller.Of(cases, state.Volumes), volumeOf)
	handleThing(s, to.tenants, action("attach-volume", "/volumes/{ref}/attach", "Give a volume to a VM, or to another instance that does not run; a running VM gets it while the volume is attaching", tag), s.attachVolume, volumeOf)
	handleThing(s, to.tenants, action("detach-volume", "/volumes/{ref}/detach", "Take a volume from its instance: a VM, or one that does not run; a running VM gives it back while the volume is detaching", tag), changing(cases.DetachVolume), volumeOf)
	handleThing(s, to.tenants, operation("delete-volume", http.MethodDelete, "/volumes/{ref}", "Delete a volume that no instance has", tag), changing(cases.DeleteVolume), volumeOf)
}

func (s *Server) createVolume(ctx context.Context, in *creation[api.CreateVolume]) (api.Volume, error) {
	created, err := s.config.Controller.CreateVolume(ctx, scopeOf(ctx), controller.VolumeRequest(in.Body))
	return volumeOf(created), err
}

func (s *Server) attachVolume(ctx context.Context, in *attachVolume) (cluster.Volume, error) {
	place := cluster.VolumePlace{Target: in.Body.Target, ReadOnly: in.Body.ReadOnly}
	return s.config.Controller.AttachVolume(ctx, scopeOf(ctx), in.Ref, in.Body.Instance, place, in.match()...)
}

func volumeOf(v cluster.Volume) api.Volume {
	image := ""
	if v.Image != nil {
		image = v.Image.Name
	}
	return api.Volume{
		ID: v.ID, Name: v.Name, Tenant: v.Tenant, State: v.State, Content: v.Content, Storage: storageOf(v), SizeMiB: v.SizeMiB, Image: image, Source: v.Source, Node: v.Node,
		Instance: v.Instance, Target: v.Place.Target, ReadOnly: v.Place.ReadOnly, Ephemeral: v.Ephemeral, Reason: v.Reason, Created: v.Created,
	}
}

func storageOf(v cluster.Volume) cluster.Storage {
	if v.Storage == "" && v.Content != "" {
		return cluster.StorageLocal
	}
	return v.Storage
}

func attachmentOf(v api.InstanceVolume) controller.VolumeAttachment {
	return controller.VolumeAttachment{Volume: v.Volume, Place: cluster.VolumePlace{Target: v.Target, ReadOnly: v.ReadOnly}}
}
