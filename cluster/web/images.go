package web

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var imagePages = pagesOf(nouns.Images, nounPages{
	word:    "image",
	about:   "Upload a VM disk or a container image to start instances from it. Images in a registry need no upload.",
	example: []string{"create", "image", "debian", "--file", "debian-12.qcow2"},
	create:  "Upload image",
}, itemHooks[api.Image]{
	buttons: func(r *request, i api.Image) []button {
		var buttons []button
		if r.Tenant.ID != "" && i.State == cluster.ImageActive && i.Visibility != cluster.Internal && i.Format.Suits(cluster.KindContainer) {
			buttons = append(buttons, button{Label: "Run", Path: r.Path("create", "container") + "?image=" + url.QueryEscape(i.Name), Class: "primary", operation: "create-instances"})
		}
		if r.Tenant.ID != "" && bootable(i) {
			buttons = append(buttons, button{Label: "Create VM", Path: vmFrom(r, i), Class: "primary", operation: "create-instances"})
		}
		if i.Tenant != "" || r.Caller.Operator {
			buttons = append(buttons, button{Label: "Rename", Path: r.Path("images", i.ID, "rename"), operation: "update-image"})
		}
		return buttons
	},
	loss: func(i api.Image) string {
		if i.Visibility == cluster.Public {
			return "The image is public, so every tenant loses it. To get it back, you need its file."
		}
		return "Its content is removed from the cluster. To get it back, you need its file."
	},
})

func (s *Site) imageRoutes() {
	imagePages.register(s)
	s.page("/t/{tenant}/new/image", newImageForm)
	s.mux.Handle("POST /t/{tenant}/new/image", s.handler(serveUpload))
	s.action("/t/{tenant}/new/image/check", checkUpload, newImageForm)
	s.everywhere("/images/{ref}/rename", renameImageForm)
	s.action("/t/{tenant}/images/{ref}/rename", renameImage, renameImageForm)
	s.action("/images/{ref}/rename", renameImage, renameImageForm)
}

// uploaded returns the image that the upload form describes, as far as the form knows it.
func uploaded(r *request) api.Image {
	image := api.Image{Name: r.text("name"), Tenant: r.Tenant.ID, Visibility: cluster.Private, Architecture: cluster.Architecture(r.text("architecture"))}
	if r.Value("public") != "" {
		image.Tenant, image.Visibility = "", cluster.Public
	}
	return image
}

func newImageForm(r *request) (page, error) {
	image := uploaded(r)
	words := append([]string{"create", "image", argument(image.Name, "NAME"), "--file", "FILE"}, flags("--digest", r.text("digest"))...)
	words = append(words, flags("--arch", string(image.Architecture))...)
	if image.Visibility == cluster.Public {
		words = append(words, "--visibility", "public")
	}
	p, err := imagePages.newForm(r, "Upload an image", imagePages.untyped.commandFor(r, image, words...), map[string]any{"Left": r.quotaLeft(api.QuotaImages)})
	p.Assets, p.watch = []string{"upload.js"}, nil // the script owns the form
	if r.Value("for") == "vm" {
		p.Section, p.Crumbs = "instances", []link{{Title: "Create a virtual machine", Path: r.Path("create", "vm")}}
	}
	return p, err
}

// checkUpload lets the script find the common refusals before it sends gigabytes. Browsers do not
// read a response until they have sent the whole request.
func checkUpload(r *request) (outcome, error) {
	wanted := uploaded(r)
	if _, err := digestOf(r); err != nil {
		return outcome{}, err
	}
	if !cluster.ValidImageName(wanted.Name) {
		return outcome{}, cluster.Problems{{Path: "name", Problem: "use 1 to 63 lower-case letters, digits, hyphens and dots, with a letter or digit at both ends"}}
	}
	held, err := imagePages.untyped.clientFor(r, wanted).Image(r.Context(), wanted.Name)
	switch {
	case err != nil && !errors.Is(err, cluster.ErrNotFound):
		return outcome{}, err
	case err == nil && held.Tenant == wanted.Tenant && nouns.ImageState(held) == "refused": // it will be replaced
	case err == nil && held.Tenant == wanted.Tenant:
		return outcome{}, cluster.NameTaken("image", wanted.Name, "choose another name, or delete that image first")
	case wanted.Tenant != "" && r.quotaLeft(api.QuotaImages) == 0:
		return outcome{}, fmt.Errorf("%w: the tenant's quota of images is used up; delete one, or ask an operator", cluster.ErrOverQuota)
	}
	return outcome{to: r.Path("new", "image")}, r.need("create-image")
}

// digestOf accepts the field digest as sha256sum prints it, with or without the file's name.
func digestOf(r *request) (string, error) {
	words := strings.Fields(strings.ToLower(r.Value("digest")))
	if len(words) == 0 {
		return "", nil
	}
	digest := "sha256:" + strings.TrimPrefix(words[0], "sha256:")
	if !cluster.ValidDigest(digest) {
		return "", cluster.Problems{{Path: "digest", Problem: "must be 64 hexadecimal digits, as sha256sum prints them"}}
	}
	return digest, nil
}

func renameImageForm(r *request) (page, error) {
	if err := r.need("update-image"); err != nil {
		return page{}, err
	}
	image, err := imagePages.get(r)
	if err != nil {
		return page{}, err
	}
	words := append([]string{"update", "image", imagePages.untyped.ref(image), "--name", argument(r.text("name"), "NAME")}, flags("--former", r.text("former"))...)
	return imagePages.itemForm(r, "rename", image, imagePages.untyped.commandFor(r, image, words...), image), nil
}

func renameImage(r *request) (outcome, error) {
	image, err := imagePages.get(r)
	if err != nil {
		return outcome{}, err
	}
	renamed, err := imagePages.untyped.clientFor(r, image).UpdateImage(r.Context(), image.ID, api.UpdateImage{Name: r.text("name"), Former: r.text("former")})
	return imagePages.done(r, renamed, "was renamed from "+image.Name), err
}
