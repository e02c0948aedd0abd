// Package disks keeps the disks of instances, and tracks the files that they depend on. Those are
// the layers (package layer) and the base images (package base).
package disks

import (
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// A Store has the disks of one user's instances.
type Store struct {
	Layout state.Layout
	// Images is the image cache, from which a lost base is repaired.
	Images interface {
		List() ([]image.Stored, error)
	}
}
