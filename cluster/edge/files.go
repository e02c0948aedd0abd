package edge

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Files in a member's directory.
const (
	membershipFile = "membership.json"
	recordsFile    = "records.json"
	addressesFile  = "addresses.json"
)

// formatVersion is the version of all three files. A new field needs a new version, because unknown
// fields count as damage. See docs/develop/formats.md.
const formatVersion = 1

type envelope[T any] struct {
	Version int `json:"version"`
	Content *T  `json:"content"`
}

// writeFile replaces a file atomically, and returns when it is on disk.
func writeFile[T any](dir, name string, content T) error {
	return cluster.DiskFull(dir, statefile.WriteJSON(filepath.Join(dir, name), envelope[T]{formatVersion, &content}, true))
}

func readFile[T any](dir, name string) (content T, err error) {
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return content, err
	}
	var file envelope[json.RawMessage]
	switch err = json.Unmarshal(text, &file); {
	case err != nil:
	case file.Version > formatVersion:
		return content, fmt.Errorf("%s has format version %d, and this ciao reads version %d; upgrade ciao", filepath.Join(dir, name), file.Version, formatVersion)
	case file.Version < 1 || file.Content == nil:
		err = errors.New("it has no version or no content")
	default:
		// A key that is not known may be a damaged one, whose value would be lost.
		decoder := json.NewDecoder(bytes.NewReader(*file.Content))
		decoder.DisallowUnknownFields()
		err = decoder.Decode(&content)
	}
	if err != nil {
		return content, damaged(dir, name, err)
	}
	return content, nil
}

// damaged does not wrap its cause, so that a missing file is not taken for "not a member".
func damaged(dir, name string, cause error) error {
	return fmt.Errorf("%s is damaged (%v); restore it from a backup, or leave the edge with `ciao edge exit --force`", filepath.Join(dir, name), cause)
}
