package usecase

import (
	"errors"
	"slices"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// addContentFields sets the projects, origins and volume images that schema 7 has added.
func addContentFields(tx store.Tx) (err error) {
	var site cluster.ImageContent
	for _, image := range slices.Collect(state.Images.All(tx)) {
		image.Project, image.Origin, site = "shop", "folder:1", image.Content()
		err = errors.Join(err, state.Images.Put(tx, image))
	}
	for _, v := range slices.Collect(state.Volumes.All(tx)) {
		v.Owner = "shop"
		err = errors.Join(err, state.Volumes.Put(tx, v))
	}
	for _, s := range slices.Collect(state.Secrets.All(tx)) {
		s.Project = "shop"
		err = errors.Join(err, state.Secrets.Put(tx, s))
	}
	for _, s := range slices.Collect(state.Services.All(tx)) {
		s.Current.VolumeImages = map[string]cluster.ImageContent{"site": site}
		err = errors.Join(err, state.Services.Put(tx, s))
		for _, i := range slices.Collect(state.Instances.By(tx, state.ByService, s.ID)) {
			i.Member.VolumeImages = state.VolumeDigests(s.Current.Recipe)
			err = errors.Join(err, state.Instances.Put(tx, i))
		}
	}
	return err
}
