package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Request asks for an image.
type Request struct {
	// Name is of the catalogue; Source is used instead when its URL is set. Its Refresh applies
	// to both.
	Name   string
	Source Source

	// Packages should be in the image. A downloaded image never has them (see [Image.Packages]):
	// whoever asked installs them then.
	Packages []string

	Policy Policy

	// Arch selects among the images of the catalogue, as in [Recipe.Arch].
	Arch string
}

// Policy says where an image of the catalogue may come from.
type Policy string

// The policies.
const (
	// Auto downloads, and builds when the site cannot be reached.
	Auto Policy = ""
	// BuildOnly never downloads an image.
	BuildOnly Policy = "build"
	// DownloadOnly never builds one.
	DownloadOnly Policy = "download"
)

// Ensure returns the requested image. It uses the store's copy if there is one, and else downloads
// or builds the image.
func (s *Store) Ensure(ctx context.Context, r Request, report Report) (Image, error) {
	if r.Source.URL != "" {
		return s.Fetch(ctx, r.Source, report)
	}
	e, err := r.entry()
	if err != nil {
		return Image{}, err
	}
	recipe := Recipe{Suite: e.Suite, Packages: r.Packages, Arch: r.Arch}
	e.Source.Refresh = r.Source.Refresh
	switch {
	case r.Policy == BuildOnly && e.Suite == "":
		return Image{}, fmt.Errorf("image %s cannot be built on this machine", e.Name)
	case r.Policy == BuildOnly:
		if img, ok := s.builtFor(recipe, r.Policy); ok && len(recipe.Packages) > 0 {
			img.Name, img.Why = e.Name, "a build was requested"
			return img, nil
		}
		return s.buildFor(ctx, e, recipe, "a build was requested", report)
	case r.Policy == DownloadOnly || e.Suite == "":
		return s.Fetch(ctx, e.Source, report)
	}
	if err := recipe.check(); err != nil {
		return Image{}, err
	}
	if _, err := recipe.digest(); err != nil {
		return Image{}, err
	}
	if img, ok := s.builtFor(recipe, r.Policy); ok {
		img.Name = e.Name
		return img, nil
	}
	img, err := s.Fetch(ctx, e.Source, report)
	if err == nil {
		img.Name = e.Name
		return img, nil
	}
	if !errors.Is(err, ErrUnreachable) {
		return Image{}, err
	}
	report.send(Progress{Phase: "build", Text: "the download site cannot be reached, so the image is built from packages"})
	img, buildErr := s.buildFor(ctx, e, recipe, err.Error(), report)
	if buildErr != nil {
		if img, found := s.earlier(recipe); found && ctx.Err() == nil {
			report.send(Progress{Phase: "build", Text: "using an image that was built earlier: " + buildErr.Error()})
			img.Name = e.Name
			return img, nil
		}
		return Image{}, fmt.Errorf("image %s could be neither downloaded nor built: %w", e.Name, errors.Join(err, buildErr))
	}
	return img, nil
}

// builtFor returns the image of a recipe, if it was built. The image without its packages also
// serves if it has them anyway, or if it is preferred and the policy allows a download, which
// would lack them too.
func (s *Store) builtFor(r Recipe, policy Policy) (Image, bool) {
	if img, ok := s.built(r.Digest()); ok {
		return img, true
	}
	plain := r
	plain.Packages = nil
	img, ok := s.built(plain.Digest())
	img.Packages = slices.DeleteFunc(slices.Clone(r.Packages), func(name string) bool { return !slices.Contains(r.base(), name) })
	_, err := os.Stat(s.preference(img))
	return img, ok && (len(img.Packages) == len(r.Packages) || err == nil && policy == Auto)
}

// Prefer makes [Store.Ensure] use a built image also for requests with more packages, instead of
// downloading or building another.
func (s *Store) Prefer(img Image) error {
	if filepath.Dir(img.Disk) != s.builtDir(img.Digest) { // it is in a read-only store
		return nil
	}
	return os.WriteFile(s.preference(img), nil, 0o644)
}

func (s *Store) preference(img Image) string {
	return filepath.Join(s.builtDir(img.Digest), "preferred")
}

// earlier finds the newest image, with a kernel beside it, that other scripts built from the same
// packages.
func (s *Store) earlier(r Recipe) (newest Image, found bool) {
	var made time.Time
	entries, _ := os.ReadDir(s.path("built")) // there may be none
	for _, entry := range entries {
		img, ok := readBuilt(s.path("built", entry.Name()))
		info, err := entry.Info()
		if ok && err == nil && info.ModTime().After(made) && img.Name == r.Name() && img.Append != "" && slices.Equal(img.Packages, r.normal().Packages) {
			newest, found, made = img, true, info.ModTime()
		}
	}
	return newest, found
}

// Held returns the image that the store has for a request. [Store.Ensure] may replace it by a newer
// one.
func (s *Store) Held(r Request) (Image, bool) {
	source := r.Source
	if source.URL == "" {
		e, err := r.entry()
		if err != nil {
			return Image{}, false
		}
		recipe := Recipe{Suite: e.Suite, Packages: r.Packages, Arch: r.Arch}
		if img, ok := s.builtFor(recipe, r.Policy); ok && r.Policy != DownloadOnly {
			return img, true
		}
		source = e.Source
	}
	if img, ok := s.have(source.Digest); ok {
		return img, true
	}
	return s.have(s.indexed(source.URL).Digest)
}

func (s *Store) buildFor(ctx context.Context, e Entry, r Recipe, why string, report Report) (Image, error) {
	img, err := s.Build(ctx, r, report)
	img.Name, img.Why = e.Name, why
	return img, err
}
