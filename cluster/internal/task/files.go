package task

import "io"

// Files lists or copies files of a snapshot or backup. It changes nothing, and takes no lock.
type Files struct {
	Snapshot   string      `json:"snapshot,omitempty"`   // its id
	Repository *Repository `json:"repository,omitempty"` // of a backup
	Mounts     []Mount     `json:"mounts"`
	Path       string      `json:"path"`

	// With a Limit, the result is a page of a listing, and nothing is written to Archive.
	Limit int    `json:"limit,omitempty"`
	After string `json:"after,omitempty"`

	FollowLink bool `json:"follow_link,omitempty"`
	// Archive receives the tar archive of Path. [Call] and [Serve] connect the node's writer to the
	// caller's.
	Archive io.Writer `json:"-"`
}

// Mount says at which path the files of a part appear.
type Mount struct {
	Path    string `json:"path"`
	Part    string `json:"part"` // its ID
	Subpath string `json:"subpath,omitempty"`
}
