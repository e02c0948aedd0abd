package apiserver

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type configureVolume struct {
	ForTenant
	Named
	Matching
	Body api.ConfigureVolume
}

type resizeInstance struct {
	ForTenant
	Named
	Matching
	Body api.ResizeInstance
}

func (s *Server) registerSizes(to audiences) {
	handleThing(s, to.tenants, operation("configure-volume", http.MethodPatch, "/volumes/{ref}/settings",
		"Grow a volume, or choose whether it is backed up; a disk is growing until it has the size", "volumes"),
		func(ctx context.Context, in *configureVolume) (cluster.Volume, error) {
			options := amountFlag("--size %dMiB", in.Body.SizeMiB)
			if in.Body.Backup != nil {
				options += fmt.Sprintf(" --backup=%t", *in.Body.Backup)
			}
			callOf(ctx).options = strings.TrimSpace(options)
			return s.config.Controller.ConfigureVolume(ctx, scopeOf(ctx), in.Ref, usecase.VolumeSettings(in.Body), in.match()...)
		}, s.volumeOf)
	handleThing(s, to.tenants, action("resize-instance", "/instances/{ref}/resize",
		"Change the vCPUs, memory or disk of an instance; its resize is pending until its node has applied or refused it", "instances"),
		func(ctx context.Context, in *resizeInstance) (cluster.Instance, error) {
			wanted := cluster.Resources{MemoryMiB: in.Body.MemoryMiB, DiskMiB: in.Body.DiskMiB}
			if err := wanted.CPU.UnmarshalText(strconv.AppendFloat(nil, in.Body.VCPUs, 'g', -1, 64)); err != nil {
				return cluster.Instance{}, fmt.Errorf("%w: vcpus: %w", cluster.ErrInvalid, err)
			}
			callOf(ctx).options = strings.TrimSpace(amountFlag("--vcpus %s", wanted.CPU) +
				amountFlag("--memory-mib %d", wanted.MemoryMiB) + amountFlag("--disk-mib %d", wanted.DiskMiB))
			return s.config.Controller.ResizeInstance(ctx, scopeOf(ctx), in.Ref, wanted, in.match()...)
		}, s.instanceOf)
}

// amountFlag formats a flag for the audit log, after a space, unless its amount is zero.
func amountFlag[T ~int64](format string, amount T) string {
	if amount == 0 {
		return ""
	}
	return " " + fmt.Sprintf(format, amount)
}

func resizeOf(r *cluster.Resize) *api.Resize {
	if r == nil || *r == (cluster.Resize{Generation: r.Generation}) {
		return nil
	}
	return &api.Resize{Pending: r.Pending(), Reason: r.Reason, VCPUs: vcpus(r.Running.CPU), MemoryMiB: r.Running.MemoryMiB}
}
