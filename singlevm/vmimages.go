package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// The images of the virtual machines that setup provides. It makes the second one only with --full.
const (
	TinyImage   = "tiny"
	debianImage = "debian-12"
)

// makeTiny makes the image tiny from Debian packages and keeps it in root's cache. If that
// fails, the cluster does without.
func (s *Setup) makeTiny(ctx context.Context) error {
	err := s.makeDisk(ctx, TinyImage, func(store *image.Store, report image.Report) (image.Image, error) { return store.Tiny(ctx, report) })
	if err != nil && ctx.Err() == nil {
		s.progress.say("! no virtual machines of image %s: %s%s", TinyImage, err, imageAdvice())
		return errLeftOut
	}
	return err
}

// MakeDebian makes the image debian-12 as ccloudvm does, with a boot loader. Its failure is an
// error, because the user asked for the image.
func (s *Setup) MakeDebian(ctx context.Context) error {
	recipe := image.Recipe{Suite: "bookworm", Packages: []string{"iputils-ping"}, Boots: true}
	err := s.makeDisk(ctx, debianImage, func(store *image.Store, report image.Report) (image.Image, error) {
		return store.Build(ctx, recipe, report)
	})
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w%s", err, imageAdvice())
	}
	return err
}

// provideDebian gives the cluster the image and the workload debian-12, unless it has them.
func (s *Setup) provideDebian(ctx context.Context, operator *client.Client) error {
	found, err := operator.Image(ctx, debianImage)
	if err == nil && found.State == cluster.ImageActive {
		if _, err = operator.Workload(ctx, debianImage); err == nil {
			return nil
		}
	}
	if err != nil && !errors.Is(err, cluster.ErrNotFound) {
		return err
	}
	if err := s.MakeDebian(ctx); err != nil {
		return err
	}
	s.progress.say("  uploading the image")
	if _, err := s.layout.Upload(ctx, operator, debianImage, s.disks[debianImage]); err != nil {
		return err
	}
	return s.makeWorkloads(ctx, operator)
}

// makeDisk makes an image and reports its progress.
func (s *Setup) makeDisk(ctx context.Context, name string, by func(*image.Store, image.Report) (image.Image, error)) error {
	store, err := image.Open("")
	if err != nil {
		return err
	}
	made, err := by(store, func(p image.Progress) {
		switch {
		case strings.HasPrefix(p.Text, "downloading"):
			s.progress.say("  building the image %s from Debian packages (first time only)", name)
		case strings.HasPrefix(p.Text, "installing"), strings.HasPrefix(p.Text, "configuring"), strings.HasPrefix(p.Text, "writing"):
			s.progress.say("  %4.0f s: %s", p.Elapsed.Seconds(), p.Text)
		}
	})
	if err == nil {
		s.disks[name] = made.Disk
	}
	return err
}

// Upload gives the cluster an image, unless it has it. An image of the same name with other content
// is renamed. It stays for the instances that started from it, and goes with the last of them.
func (l Layout) Upload(ctx context.Context, operator *client.Client, name, disk string) (replaced bool, err error) {
	digest, err := l.digest(name, disk)
	if err != nil {
		return false, err
	}
	found, err := operator.Image(ctx, name)
	if errors.Is(err, cluster.ErrNotFound) || err == nil && (found.Digest == digest || found.Digest == "") {
		return false, give(ctx, operator, name, disk, digest)
	}
	if err != nil {
		return false, err
	}
	next := FormerName(name, digest)
	if err := give(ctx, operator, next, disk, digest); err != nil {
		return false, err
	}
	if _, err := operator.UpdateImage(ctx, next, api.UpdateImage{Name: name, Former: FormerName(name, found.Digest)}); err != nil {
		return false, fmt.Errorf("replace image %s: %w", name, err)
	}
	return true, nil
}

// give uploads a file as an image, unless there is an image with that name.
func give(ctx context.Context, operator *client.Client, name, disk, digest string) error {
	file, err := os.Open(disk)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	wanted := api.CreateImage{Name: name, Visibility: cluster.Public, Format: cluster.FormatQcow2, Bytes: info.Size(), Digest: digest}
	wanted.Architecture = cluster.Architecture(runtime.GOARCH)
	if _, err := operator.CreateImage(ctx, wanted); err != nil && !errors.Is(err, cluster.ErrExists) {
		return fmt.Errorf("create image %s: %w", name, err)
	}
	found, err := operator.Image(ctx, name)
	if err != nil || found.State == cluster.ImageActive {
		return err
	}
	if _, err := file.Seek(found.Uploaded, io.SeekStart); err != nil {
		return err
	}
	_, err = operator.UploadImage(ctx, name, found.Uploaded, file)
	return err
}

// FormerName is the name, made from its content, that an image has before and after it has its own.
func FormerName(name, digest string) string {
	_, hex, _ := strings.Cut(digest, ":")
	return name + "-" + hex[:min(12, len(hex))]
}

// DropFormer deletes an image's old contents that no instance uses.
func DropFormer(ctx context.Context, operator *client.Client, name string) error {
	all, err := operator.Images(ctx)
	if err != nil {
		return err
	}
	for _, i := range all {
		if i.Name != FormerName(name, i.Digest) || i.Tenant != "" {
			continue
		}
		if err := operator.DeleteImage(ctx, i.ID); err != nil && !errors.Is(err, cluster.ErrConflict) && !errors.Is(err, cluster.ErrNotFound) {
			return fmt.Errorf("delete the former image %s: %w", i.Name, err)
		}
	}
	return nil
}
