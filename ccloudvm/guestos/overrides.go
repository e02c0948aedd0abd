package guestos

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/templates"
)

// formerTemplates are the templates of release 0.6 that guestd or other files have replaced.
var formerTemplates = strings.Fields(`binds.sh busy.sh clock.sh copy.sh forward.py git.sh identity.sh mount.sh
	settings.sh unmount.sh unshare.sh up.sh wake.sh watch.py`)

// IgnoredOverrides returns the paths of the user's copies of templates that no longer exist.
func IgnoredOverrides() (paths []string) {
	folder := filepath.Join(templates.Folder(), "ccloudvm")
	entries, _ := os.ReadDir(folder) // most users have none
	for _, entry := range entries {
		if slices.Contains(formerTemplates, entry.Name()) {
			paths = append(paths, filepath.Join(folder, entry.Name()))
		}
	}
	return paths
}
