package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// Image is what VMs, containers and processes start from, uploaded to the cluster.
type Image struct {
	ID         string              `json:"id" doc:"UUID"`
	Name       string              `json:"name"`
	Tenant     string              `json:"tenant" doc:"its owner; empty for a public or internal image"`
	Project    string              `json:"project,omitempty" doc:"the project that uploaded it"`
	Visibility cluster.Visibility  `json:"visibility" doc:"private, public, or internal: the cluster's own"`
	State      cluster.ImageState  `json:"state" doc:"uploading until its content is complete and verified, then active"`
	Format     cluster.ImageFormat `json:"format" doc:"qcow2 or raw (disks of VMs), tar (a file system), docker-archive or oci-archive (container images); empty before it is known"`
	Bytes      int64               `json:"bytes" doc:"size of its content"`
	Uploaded   int64               `json:"uploaded" doc:"bytes received so far; an upload resumes at this offset"`
	DiskBytes  int64               `json:"disk_bytes" doc:"virtual size of the disk; 0 if it is not a disk image"`
	Digest     string              `json:"digest" doc:"sha256:HEX of its content; during the upload, the expected digest, if any"`
	Origin     string              `json:"origin,omitempty" doc:"the uploader's fingerprint of what it made the content from"`
	Reason     string              `json:"reason" doc:"why the last upload was refused"`
	Created    time.Time           `json:"created"`

	Architecture cluster.Architecture `json:"architecture,omitempty" doc:"amd64, arm64, or any if it has a variant for both or no programs; absent if it is not known"`
}

// CreateImage creates an image. Its content is uploaded afterwards.
type CreateImage struct {
	Name       string              `json:"name" minLength:"1" maxLength:"63"`
	Visibility cluster.Visibility  `json:"visibility,omitempty" doc:"private is the default; public and internal need an operator"`
	Format     cluster.ImageFormat `json:"format,omitempty" doc:"expected format; detected if empty"`
	Bytes      int64               `json:"bytes" minimum:"1" doc:"size of the content"`
	Digest     string              `json:"digest,omitempty" maxLength:"71" doc:"expected digest, as sha256:HEX"`
	Project    string              `json:"project,omitempty" maxLength:"63" doc:"the project that it belongs to"`
	Origin     string              `json:"origin,omitempty" maxLength:"128" doc:"a fingerprint of what the content was made from, by which the uploader recognizes it later"`

	Architecture cluster.Architecture `json:"architecture,omitempty" doc:"amd64 or arm64; detected if empty; a disk that does not tell is amd64, unless all nodes are arm64"`
}

// UpdateImage renames an image.
type UpdateImage struct {
	Name   string `json:"name" minLength:"1" maxLength:"63"`
	Former string `json:"former,omitempty" maxLength:"63" doc:"new name for the image that currently has the name; without it, a name in use is refused"`
}

// BlobPath is where nodes, and nobody else, download the contents of images. The digest follows.
const BlobPath = Version + "/blobs/"

// PeerBlobPath is where controllers download those contents from each other.
const PeerBlobPath = PeerPath + "/blobs/"
