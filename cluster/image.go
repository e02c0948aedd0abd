package cluster

import (
	"time"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Image is what VMs, containers and processes start from, uploaded to the cluster. It never changes
// once it is active.
type Image struct {
	ID         string     `json:"id"`
	Name       string     `json:"name"`              // unique among its owner's images
	Tenant     string     `json:"tenant,omitempty"`  // owner; empty for public and internal images
	Project    string     `json:"project,omitempty"` // that uploaded it
	Visibility Visibility `json:"visibility"`
	State      ImageState `json:"state"`
	// empty until all of the content has arrived
	Format ImageFormat `json:"format,omitempty"`
	Bytes  int64       `json:"bytes"` // of the content
	// size of the disk in the image, as a VM sees it
	DiskBytes int64 `json:"disk_bytes,omitempty"`
	// before it is active, the declared one, if any; empty for uploads of earlier releases
	Architecture Architecture `json:"architecture,omitempty"`
	// what an archive unpacks to on a node; 0 for disks, and for uploads of earlier releases
	UnpackedBytes int64 `json:"unpacked_bytes,omitempty"`
	// sha256:HEX of the content; before it is active, the expected one, if any
	Digest string `json:"digest,omitempty"`
	// the uploader's fingerprint of what it made the content from
	Origin  string    `json:"origin,omitempty"`
	Reason  string    `json:"reason,omitempty"` // why the last upload was refused
	Created time.Time `json:"created"`
	// Holder is the API address of the controller that has verified the content, while the image
	// waits for a second controller to copy it.
	Holder string `json:"holder,omitempty"`
}

// Verified reports whether a controller has received and checked all of the content.
func (i Image) Verified() bool { return i.State == ImageActive || i.Holder != "" }

// Footprint is how many bytes the image counts against its tenant's quota.
func (i Image) Footprint() int64 { return max(i.Bytes, i.UnpackedBytes) }

// Internal makes an image the cluster's own. Tenants do not see it.
const Internal Visibility = "internal"

// ImageState is the state of an image.
type ImageState string

// States of an image. An interrupted upload leaves the image uploading, so that the upload can
// continue where it stopped.
const (
	ImageUploading ImageState = "uploading" // waiting for its content, or the rest of it
	ImageActive    ImageState = "active"
)

// ImageFormat is the format of an image's content.
type ImageFormat string

// Formats of images.
const (
	FormatQcow2         ImageFormat = "qcow2"          // a disk for VMs
	FormatRaw           ImageFormat = "raw"            // a disk for VMs, byte by byte
	FormatTar           ImageFormat = "tar"            // a file system for containers and processes
	FormatDockerArchive ImageFormat = "docker-archive" // what docker save writes
	FormatOCIArchive    ImageFormat = "oci-archive"    // an OCI image layout in a tar
)

// ImageFormats lists all formats.
func ImageFormats() []ImageFormat {
	return []ImageFormat{FormatQcow2, FormatRaw, FormatTar, FormatDockerArchive, FormatOCIArchive}
}

// Suits says whether instances of a kind can start from the format.
func (f ImageFormat) Suits(kind Kind) bool {
	switch kind {
	case KindVM:
		return f == FormatQcow2 || f == FormatRaw
	case KindContainer, KindProcess:
		return f == FormatTar || f == FormatDockerArchive || f == FormatOCIArchive
	}
	return false
}

// ImageContent is an image's content as instances keep it: the content that the image's name stood
// for when the instance was created.
type ImageContent struct {
	ID     string      `json:"id"` // of the image
	Name   string      `json:"name"`
	Digest string      `json:"digest"`
	Format ImageFormat `json:"format"`
	Bytes  int64       `json:"bytes"`
	// size of the disk in the image, as a VM sees it
	DiskBytes int64 `json:"disk_bytes,omitempty"`

	Architecture Architecture `json:"architecture,omitempty"` // see Image
}

// Content is what instances keep of an active image.
func (i Image) Content() ImageContent {
	return ImageContent{ID: i.ID, Name: i.Name, Digest: i.Digest, Format: i.Format, Bytes: i.Bytes, DiskBytes: i.DiskBytes, Architecture: i.Architecture}
}

var (
	imageName   = lazyregexp.New(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)
	imageDigest = lazyregexp.New(`^sha256:[0-9a-f]{64}$`)
)

// ValidImageName says whether an image can have a name: lower-case letters, digits, hyphens and
// dots.
func ValidImageName(name string) bool { return imageName.MatchString(name) }

// ValidDigest says whether text is the digest of an image: sha256: and 64 hexadecimal digits.
func ValidDigest(text string) bool { return imageDigest.MatchString(text) }
