package main

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/imageupload"
)

type image struct {
	Name         string               `json:"name" null:"refused" tf:"fixed"`
	Source       string               `json:"source,omitempty" null:"refused" tf:"write-only" doc:"path of the file to upload; required for a new image"`
	Visibility   cluster.Visibility   `json:"visibility,omitempty" tf:"fixed" doc:"private is the default; public needs an operator"`
	Architecture cluster.Architecture `json:"architecture,omitempty" tf:"write-only" doc:"amd64 or arm64, for a disk that does not tell"`
	Owned        `omit:"id"`
	ID           string              `json:"id" tf:"output" doc:"its id, which changes with its content"`
	Digest       string              `json:"digest" tf:"output" doc:"sha256:HEX of its content"`
	Format       cluster.ImageFormat `json:"format" tf:"output" doc:"qcow2, raw, tar, docker-archive or oci-archive"`
}

var images = kind[image]{
	noun: "image",
	doc: "An uploaded image. Each plan compares the file's digest. New content gets a new id, which updates the services that name the image by its id. " +
		"Earlier contents stay under other names while they are in use.",
	read:      readImage,
	normalize: func(i *image) { i.Visibility = cmp.Or(i.Visibility, cluster.Private) },
	stale: func(x *call, old, want image) (bool, error) {
		if want.Source == "" || want.Source == unknownText {
			return want.Source != "", nil
		}
		request, err := want.measure(x)
		return request.Digest != old.Digest, err
	},
	check: func(x *call, old *image, want image) error {
		if old != nil {
			return nil // stale has read the file
		}
		request, err := want.measure(x)
		if err != nil {
			return err
		}
		request.Visibility, request.Format = "", cluster.FormatRaw // only the upload shows the format
		return x.tryShared(want.Visibility, api.PlanRequest{Assumed: api.Assumed{Images: []api.CreateImage{request}}})
	},
	create: func(x *call, want image) (err error) {
		x.ref, err = want.upload(x, want.Name)
		return err
	},
	// An image that is in use cannot be deleted, so new content takes over its name.
	update: func(x *call, old, want image) error {
		id, err := want.upload(x, temporaryName(old.sparePrefix()))
		if err == nil {
			_, err = x.UpdateImage(x.ctx, id, api.UpdateImage{Name: want.Name, Former: temporaryName(old.sparePrefix())})
		}
		if err == nil {
			x.ref = id
			_ = old.deleteSpares(x) // the next update or the deletion tries again
		}
		return err
	},
	remove: func(x *call, old image) error {
		x.Client = x.ForTenant(old.TenantID)
		if err := old.deleteSpares(x); err != nil {
			return err
		}
		return x.DeleteImage(x.ctx, x.ref)
	},
}

func readImage(x *call, _ *image) (image, error) {
	i, err := x.Image(x.ctx, x.ref)
	return image{Owned: owned(i.ID, i.Tenant), ID: i.ID, Name: i.Name, Visibility: i.Visibility, Digest: i.Digest, Format: i.Format}, err
}

// sparePrefix begins the names of an image's earlier contents and unfinished uploads.
func (i image) sparePrefix() string {
	return fmt.Sprintf("%.30s.tofu-%.4x", i.Name, sha256.Sum256([]byte(i.Name)))
}

func (i image) deleteSpares(x *call) error {
	all, err := x.Images(x.ctx)
	for _, other := range all {
		if other.Tenant == i.TenantID && strings.HasPrefix(other.Name, i.sparePrefix()) {
			err = errors.Join(err, x.DeleteImage(x.ctx, other.ID))
		}
	}
	return err
}

// noMeter shows no progress.
type noMeter struct{}

func (noMeter) Show(string, int64, int64) {}
func (noMeter) Clear()                    {}

func (i image) measure(x *call) (api.CreateImage, error) {
	request := api.CreateImage{Name: i.Name, Visibility: i.Visibility, Architecture: i.Architecture}
	if info, err := os.Stat(i.Source); err != nil || !info.Mode().IsRegular() { // opening a pipe would block
		return request, problem("source", "%.200q is not a readable file; give the path of the image", i.Source)
	}
	file, err := os.Open(i.Source)
	if err != nil {
		return request, problem("source", "%v", err)
	}
	defer file.Close()
	err = imageupload.Measure(x.ctx, &request, file, noMeter{})
	return request, err
}

// upload returns the id of a new image. It resumes an interrupted upload of the same content.
func (i image) upload(x *call, name string) (string, error) {
	request, err := i.measure(x)
	if err != nil {
		return "", err
	}
	file, err := os.Open(i.Source)
	if err != nil {
		return "", err
	}
	defer file.Close()
	if request.Name = name; i.Visibility == cluster.Public {
		x.Client = x.ForTenant("")
	}
	uploaded, err := imageupload.File(x.ctx, x.Client, request, file, noMeter{})
	if errors.Is(err, cluster.ErrInvalid) && uploaded.ID != "" { // its name would block a corrected file
		err = cmp.Or(x.DeleteImage(x.ctx, uploaded.ID), problem("source", "%v", err))
	}
	if err != nil {
		return "", err
	}
	return uploaded.ID, nil
}
