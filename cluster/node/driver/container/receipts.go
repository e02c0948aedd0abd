package container

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
)

// Rebuilding a local tag leaves the old image dangling, and tenants may not use dangling images. To
// allow a rollback, a removed container leaves a receipt: an empty image whose tag records that the
// tenant has run the old image. A receipt does not keep the image from being pruned.

func (s *imageStore) receiptPrefix() string { return markRepository(s.config.Cluster) + ":ran-" }

func (s *imageStore) receipt(tenant, id string) string {
	return fmt.Sprintf("%s%s-%.32s", s.receiptPrefix(), strings.TrimPrefix(id, "sha256:"), hashOf(tenant))
}

// leaveReceipt records the image of a container that is about to be removed, given its labels. A
// failure costs only the rollback.
func (s *imageStore) leaveReceipt(ctx context.Context, labels map[string]string) {
	pin, _ := pinIn(labels)
	if _, pulled := s.pulled.get(pin.ID); !pin.Fixed() || pulled || labels[labelServiceName] == "" {
		return
	}
	s.receipts.Lock()
	defer s.receipts.Unlock()
	name := s.receipt(labels[LabelTenant], pin.ID)
	_, exists, err := s.findImage(ctx, name)
	if !exists && err == nil {
		if err = s.createEmpty(ctx, name); err == nil {
			err = s.collectReceipts(ctx)
		}
	}
	if err != nil {
		s.log.Warn("cannot record the image of a container for a rollback", "image", pin.ID, "error", err)
	}
}

// collectReceipts removes the receipts of images that the engine no longer has.
func (s *imageStore) collectReceipts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	marks, err := s.engine().ImageList(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("reference", s.receiptPrefix()+"*"))})
	for _, mark := range marks {
		for _, name := range mark.RepoTags {
			rest, isReceipt := strings.CutPrefix(name, s.receiptPrefix())
			if !isReceipt {
				continue
			}
			id, _, _ := strings.Cut(rest, "-")
			_, exists, err := s.findImage(ctx, "sha256:"+id)
			if !exists && err == nil {
				err = s.removeImage(ctx, name)
			}
			if err != nil {
				return err
			}
		}
	}
	return err
}
