package disk

import (
	"context"
	"errors"
	"slices"

	dockercontainer "github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// guest is a measured container.
type guest struct {
	instance string
	image    string // id
	running  bool
	paths    []string // where it can write
	bytes    int64
	tooDeep  bool // not all of it was measured
}

// findings are the measurements of a survey.
type findings struct {
	engine      *client.Client
	directories []string
	space       space // before the guests were measured
	guests      []guest
	othersUse   map[string]bool // ids of the images of containers that are not guests
}

func (g *Guard) measure(ctx context.Context) (findings, error) {
	found := findings{othersUse: map[string]bool{}}
	found.engine, found.directories = g.LocalEngine(ctx)
	if found.space = spaceOf(found.directories); found.space.size == 0 {
		return found, errors.New("the Docker Engine does not answer, or its files are not on this machine")
	}
	all, err := found.engine.ContainerList(ctx, dockercontainer.ListOptions{All: true})
	if err != nil {
		return found, err
	}
	tenant := g.config.Tenant()
	isGuest := func(other string) bool { return tenant != "" && other == tenant }
	footprints, err := g.Footprints(ctx, isGuest, true)
	if err != nil {
		return found, err
	}
	for _, c := range all {
		if !isGuest(c.Labels[container.LabelTenant]) || c.Labels[container.LabelNode] != g.config.Driver.Node {
			found.othersUse[c.ImageID] = true
		}
		at := slices.IndexFunc(footprints, func(f driver.Footprint) bool { return f.Container == c.ID })
		if at < 0 {
			continue
		}
		f := footprints[at]
		one := guest{instance: f.Instance, image: c.ImageID, running: f.Running, paths: slices.Concat(f.Directories, f.Layer, f.Files)}
		one.bytes, one.tooDeep = usage.Occupied(ctx, one.paths...)
		one.bytes += f.LayerBytes
		for _, bytes := range f.Deleted {
			one.bytes += bytes
		}
		found.guests = append(found.guests, one)
	}
	return found, ctx.Err()
}
