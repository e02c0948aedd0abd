package imagearchive

import (
	"path"
	"slices"
	"strings"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/ciaocloud/ciao/cluster"
)

// maxManifests bounds how many manifests and indexes of an archive are read.
const maxManifests = 64

// document is an image index or an image manifest. Their media types are optional, and Docker's
// differ from OCI's, so the fields tell them apart.
type document struct {
	Manifests []oci.Descriptor `json:"manifests"`
	Config    oci.Descriptor   `json:"config"`
	Layers    []oci.Descriptor `json:"layers"`
}

// search walks the indexes of an OCI image layout.
type search struct {
	members
	wanted  cluster.Architecture
	read    int
	foreign []string // platforms that do not run on it
}

func (m members) ociImage(a cluster.Architecture) (*Image, error) {
	s := &search{members: m, wanted: a}
	found, err := s.below(oci.ImageIndexFile)
	switch {
	case err != nil:
		return nil, err
	case found != nil:
		return found, nil
	case s.foreign != nil:
		slices.Sort(s.foreign)
		return nil, wrongPlatform(strings.Join(slices.Compact(s.foreign), ", "), a)
	}
	return nil, invalid("the archive holds no container image; make it with `%s`", copyCommand)
}

// below returns the wanted image in a manifest or an index; nil if there is none.
func (s *search) below(name string) (*Image, error) {
	if s.read++; s.read > maxManifests {
		return nil, invalid("the archive has more than %d manifests; copy one image with `%s`", maxManifests, copyCommand)
	}
	var found document
	if err := s.decode(name, &found); err != nil {
		return nil, err
	}
	if found.Config.Digest != "" {
		return s.manifest(found)
	}
	var best *Image
	for _, entry := range found.Manifests {
		if entry.Platform != nil && !s.accepts(*entry.Platform) {
			continue // its blobs may be missing
		}
		image, err := s.below(blobName(entry))
		switch {
		case err != nil:
			return nil, err
		case image == nil:
		case best == nil || s.rank(image) > s.rank(best):
			best = image
		case s.rank(image) == s.rank(best) && !slices.Equal(image.config, best.config) && name == oci.ImageIndexFile:
			return nil, invalid("the archive holds several images; copy one with `skopeo copy oci-archive:FILE:NAME oci-archive:image.tar`")
		}
	}
	return best, nil
}

func (s *search) manifest(found document) (*Image, error) {
	var layers []string
	for _, entry := range found.Layers {
		switch {
		case strings.HasSuffix(entry.MediaType, "+encrypted"):
			return nil, invalid("the image is encrypted; decrypt it with `skopeo copy --decryption-key KEY oci-archive:FILE oci-archive:image.tar`")
		case entry.MediaType != "" && !strings.Contains(entry.MediaType, ".image."):
			return nil, nil // an attestation, a signature or another artifact
		}
		layers = append(layers, blobName(entry))
	}
	image, err := s.image(cluster.FormatOCIArchive, blobName(found.Config), layers)
	if err != nil || !s.accepts(image.platform) {
		return nil, err
	}
	return image, nil
}

// accepts says whether a platform is wanted, and notes one that is not.
func (s *search) accepts(p oci.Platform) bool {
	// BuildKit gives attestations the platform unknown/unknown.
	if !RunsOn(p, s.wanted) && p.OS != "unknown" {
		s.foreign = append(s.foreign, p.OS+"/"+p.Architecture)
	}
	return RunsOn(p, s.wanted)
}

// rank prefers the wanted architecture itself, and its baseline, which every node can run.
func (s *search) rank(image *Image) int {
	switch {
	case image.platform.Architecture != string(s.wanted):
		return 0
	case !slices.Contains([]string{"", "v1", "v8"}, image.platform.Variant):
		return 1
	}
	return 2
}

func blobName(entry oci.Descriptor) string {
	return path.Join(oci.ImageBlobsDir, strings.Replace(entry.Digest.String(), ":", "/", 1))
}
