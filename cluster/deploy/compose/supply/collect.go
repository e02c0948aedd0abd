package supply

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// collectAtOnce is how many images one plan can examine.
const collectAtOnce = 64

// spent reports whether the next up would not look for an upload: it is staged or superseded, or
// only fills a volume.
func spent(image api.Image) bool {
	return versioned(image) || strings.HasPrefix(image.Origin, forFill)
}

// versioned reports whether an upload has its version name.
func versioned(image api.Image) bool {
	return image.Origin != "" && versionSuffix.MatchString(image.Name)
}

// obsolete returns the uploads that the project's files no longer need. Uploads of inactive
// services are indistinguishable from those of removed ones, so both stay if any service is
// inactive.
func (s *Supply) obsolete() (images []api.Image) {
	for _, name := range slices.Sorted(maps.Keys(s.images)) {
		image := s.images[name]
		if image.Project == s.name && !s.wanted[name] && (spent(image) || image.Origin != "" && len(s.project.Inactive) == 0) {
			images = append(images, image)
		}
	}
	return images
}

// prepareCollection chooses the uploads that Send deletes before it sends new ones.
func (s *Supply) prepareCollection(ctx context.Context) error {
	if len(s.uploads) == 0 {
		return nil
	}
	return s.makeWay(ctx, s.obsolete())
}

// Collect deletes the uploads that the project no longer needs, once the manifest is applied. The
// controller keeps those that an instance, a revision or an unfilled volume uses. Those of
// earlier versions stay, too.
func (s *Supply) Collect(ctx context.Context) error {
	if len(s.uploads) > 0 {
		if err := s.listImages(ctx); err != nil {
			return err
		}
	}
	for _, f := range s.project.Folders {
		if f.Volume != "" {
			delete(s.wanted, f.Image)
		}
	}
	pinned, others, err := s.splitPinned(ctx, s.obsolete())
	if err != nil {
		return err
	}
	if _, err := deleteUnused(ctx, s.c, idsOf(others)); err != nil {
		return err
	}
	return s.retire(ctx, pinned)
}

// Collect deletes the unused uploads of a project that is down, and returns their names. Unless all
// is set, it keeps those that the next up would use.
func Collect(ctx context.Context, c *client.Client, project string, all bool) (deleted []string, err error) {
	images, err := c.Images(ctx)
	var ids []string
	names := map[string]string{}
	for _, image := range images {
		if project != "" && image.Project == project && (all || spent(image)) {
			ids, names[image.ID] = append(ids, image.ID), image.Name
		}
	}
	if err == nil {
		ids, err = deleteUnused(ctx, c, ids)
		for _, id := range ids {
			deleted = append(deleted, names[id])
		}
	}
	slices.Sort(deleted)
	return deleted, err
}

// deleteUnused checks for use first, so that up does not fill the audit log with refused deletions.
func deleteUnused(ctx context.Context, c *client.Client, ids []string) (deleted []string, err error) {
	if ids, err = unused(ctx, c, ids); err != nil {
		return nil, err
	}
	for _, id := range ids {
		switch err := c.DeleteImage(ctx, id); {
		case err == nil:
			deleted = append(deleted, id)
		case !errors.Is(err, cluster.ErrConflict) && !errors.Is(err, cluster.ErrNotFound):
			return deleted, cluster.Wrap(err, "delete an unused image")
		}
	}
	return deleted, nil
}

// unused returns those of the images that nothing uses, in the same order.
func unused(ctx context.Context, c *client.Client, ids []string) (found []string, err error) {
	for some := range slices.Chunk(ids, collectAtOnce) {
		plan, err := c.Plan(ctx, api.PlanRequest{Assumed: api.Assumed{Collect: some}})
		if err != nil {
			return nil, err
		}
		found = append(found, plan.Unused...)
	}
	return found, nil
}

func idsOf(images []api.Image) (ids []string) {
	for _, image := range images {
		ids = append(ids, image.ID)
	}
	return ids
}
