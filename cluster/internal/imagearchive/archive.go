// Package imagearchive reads the tar archives that tenants upload: OCI archives, the output of
// docker save, and plain file systems. It trusts nothing in them. The controller uses it to check
// an upload, and a node to convert an image for the Docker Engine. Errors about the content wrap
// cluster.ErrInvalid and name the remedy. Start reading at [Open].
package imagearchive

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"runtime"
	"slices"
	"strings"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/ciaocloud/ciao/cluster"
)

// Bounds on what an archive makes us hold in memory.
const (
	maxMembers  = 10_000
	maxName     = 255
	maxDocument = 4 << 20 // a manifest, an index or a configuration
	maxLinks    = 8
)

// MaxLayers is how many layers an image may have. The engine refuses more than 125, and a container
// adds its own.
const MaxLayers = 120

const dockerManifest = "manifest.json"

// ErrNoImage means that an archive has no image manifest, so it can only be a file system.
var ErrNoImage = errors.New("the archive is neither an OCI archive nor the output of docker save")

// Image is the one container image in an archive.
type Image struct {
	Format cluster.ImageFormat // FormatDockerArchive or FormatOCIArchive

	config   []byte
	settings []byte // the part of config with the defaults for containers
	platform oci.Platform
	layers   []layer
}

type layer struct {
	content *io.SectionReader // may be compressed
	diffID  string            // digest of the uncompressed content, as the configuration claims
}

// Open finds the image in an archive. From a multi-platform index it takes this machine's image.
func Open(ctx context.Context, file io.ReaderAt, size int64) (*Image, error) {
	return OpenFor(ctx, file, size, cluster.Architecture(runtime.GOARCH))
}

// OpenFor is [Open] for a node of the given architecture. If the archive has only images for
// others, the error has cluster.CauseArchitecture.
func OpenFor(ctx context.Context, file io.ReaderAt, size int64, a cluster.Architecture) (*Image, error) {
	all, err := list(ctx, io.NewSectionReader(file, 0, size))
	if err != nil {
		return nil, err
	}
	// Newer versions of docker save write both layouts.
	var saved []savedImage
	if all.decode(dockerManifest, &saved) == nil && len(saved) > 0 && saved[0].Config != "" {
		if len(saved) > 1 {
			return nil, invalid("the archive holds %d images; save a single one with `docker save IMAGE:TAG -o image.tar`", len(saved))
		}
		image, err := all.image(cluster.FormatDockerArchive, saved[0].Config, saved[0].Layers)
		if err == nil && !RunsOn(image.platform, a) {
			return nil, wrongPlatform(image.platform.OS+"/"+image.platform.Architecture, a)
		}
		return image, err
	}
	if all.find(oci.ImageLayoutFile) != nil && all.find(oci.ImageIndexFile) != nil {
		return all.ociImage(a)
	}
	return nil, ErrNoImage
}

// savedImage is an entry in the manifest of docker save.
type savedImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// members are the files and links of an archive, by their cleaned names.
type members map[string]member

type member struct {
	content *io.SectionReader
	link    string // the member that it leads to
}

func list(ctx context.Context, file *io.SectionReader) (members, error) {
	all := members{}
	err := walk(ctx, file, func(header *tar.Header, _ io.Reader) error {
		name := clean(header.Name)
		essential := name == dockerManifest || name == oci.ImageIndexFile || name == oci.ImageLayoutFile
		if len(all) >= maxMembers && !essential || len(header.Name) > maxName || len(header.Linkname) > maxName {
			return nil
		}
		name = strings.Clone(name) // it may be part of a large PAX header
		switch header.Typeflag {
		case tar.TypeReg:
			at, err := file.Seek(0, io.SeekCurrent) // tar.Reader does not read ahead
			all[name] = member{content: io.NewSectionReader(file, at, header.Size)}
			return err
		case tar.TypeSymlink: // how docker save writes a repeated layer
			all[name] = member{link: clean(path.Dir(name) + "/" + header.Linkname)}
		case tar.TypeLink:
			all[name] = member{link: clean(header.Linkname)}
		}
		return nil
	})
	return all, err
}

// walk calls visit for each member of a tar archive.
func walk(ctx context.Context, r io.Reader, visit func(*tar.Header, io.Reader) error) error {
	archive := tar.NewReader(r)
	for {
		header, err := archive.Next()
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return damaged(err)
		}
		if err := visit(header, archive); err != nil {
			return err
		}
	}
}

// clean makes a member's name relative to the archive's root.
func clean(name string) string { return path.Clean("/" + name)[1:] }

// find returns a new reader of a file; nil if there is none.
func (m members) find(name string) *io.SectionReader {
	for range maxLinks {
		found, known := m[clean(name)]
		switch {
		case !known:
			return nil
		case found.content != nil:
			return io.NewSectionReader(found.content, 0, found.content.Size())
		}
		name = found.link
	}
	return nil
}

func (m members) read(name string) ([]byte, error) {
	file := m.find(name)
	switch {
	case file == nil:
		return nil, lacks(name)
	case file.Size() > maxDocument:
		return nil, invalid("%.100q in the archive is larger than %d MiB; build the image again", name, maxDocument>>20)
	}
	return io.ReadAll(file)
}

func (m members) decode(name string, into any) error {
	text, err := m.read(name)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, into); err != nil {
		return invalid("%.100q in the archive is damaged (%.200v); make the archive again", name, err)
	}
	return nil
}

// image reads a configuration and pairs it with its layers.
func (m members) image(format cluster.ImageFormat, configName string, layerNames []string) (*Image, error) {
	var config struct {
		oci.Platform
		RootFS   oci.RootFS      `json:"rootfs"`
		Settings json.RawMessage `json:"config"`
	}
	if err := m.decode(configName, &config); err != nil {
		return nil, err
	}
	if len(layerNames) == 0 || len(layerNames) != len(config.RootFS.DiffIDs) || config.RootFS.Type != "layers" {
		return nil, invalid("the archive holds no container image: its manifest has %d layers and its configuration %d; make it with `%s`",
			len(layerNames), len(config.RootFS.DiffIDs), copyCommand)
	}
	text, err := m.read(configName)
	if err != nil {
		return nil, err
	}
	image := &Image{Format: format, config: text, settings: config.Settings, platform: config.Platform}
	for i, name := range layerNames {
		content := m.find(name)
		if content == nil {
			return nil, lacks(name)
		}
		image.layers = append(image.layers, layer{content, config.RootFS.DiffIDs[i].String()})
	}
	return image, nil
}

// copyCommand writes an archive of a registry's image.
const copyCommand = "skopeo --override-os linux copy docker://IMAGE oci-archive:image.tar"

// CopyCommand returns a command that writes an archive of a registry's image for an architecture.
func CopyCommand(a cluster.Architecture) string {
	return strings.Replace(copyCommand, " copy ", " --override-arch "+string(a)+" copy ", 1)
}

// RunsOn reports whether nodes of an architecture run images of a platform. It accepts a platform
// that is not stated, as the engine does.
func RunsOn(p oci.Platform, a cluster.Architecture) bool {
	return slices.Contains([]string{"", "linux"}, p.OS) &&
		(p.Architecture == "" || p.Architecture == string(a) || p.Architecture == "386" && a == cluster.AMD64)
}

func wrongPlatform(platforms string, a cluster.Architecture) error {
	return cluster.WithCause(invalid("the image is for %.200s, and not for linux/%s; get that variant with `%s`", platforms, a, CopyCommand(a)), cluster.CauseArchitecture)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", cluster.ErrInvalid, fmt.Sprintf(format, args...))
}

func damaged(err error) error {
	return invalid("the archive is damaged or cut off (%v); make it again", err)
}

func lacks(name string) error {
	return invalid("the archive lacks %.100q, which its manifest names; make it again with `%s`", name, copyCommand)
}
