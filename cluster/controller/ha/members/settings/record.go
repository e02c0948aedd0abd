package settings

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// record is the content of config.Controller.SettingsFile.
type record struct {
	// Known has, by key, the digests of the values that are not edits. During an adoption these are
	// the old value and the new one.
	Known map[string][]string `json:"known"`
	// OwnWeb says that the node had a web daemon of its own, whose keys are not shared.
	OwnWeb bool `json:"own_web,omitempty"`
}

// readRecord returns an empty record if the machine has none.
func readRecord(c config.Cluster) (record, error) {
	r, err := statefile.ReadJSON[record](c.Controller.SettingsFile())
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if r.Known == nil {
		r.Known = map[string][]string{}
	}
	return r, err
}

func (r record) write(c config.Cluster) error {
	return statefile.WriteJSON(c.Controller.SettingsFile(), r, true)
}

func lockFile(c config.Cluster) string { return c.Controller.SettingsFile() + ".lock" }

// lockRecord keeps a controller and an adoption from changing the record at the same time.
func lockRecord(ctx context.Context, c config.Cluster) (*flock.Flock, error) {
	if err := os.MkdirAll(c.Controller.Directory, 0o700); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	lock := flock.New(lockFile(c))
	if _, err := lock.TryLockContext(ctx, 20*time.Millisecond); err != nil {
		return nil, fmt.Errorf("lock %s: %w", lockFile(c), err)
	}
	return lock, nil
}

func (k key) digest(s cluster.ControllerSettings) string {
	sum := sha256.Sum256(slices.Concat([]byte(s.Keys[k.path]), []byte{0}, s.Files[k.path]))
	return hex.EncodeToString(sum[:16])
}

// classify splits the machine's shared keys by whether an operator has edited their group.
func (r record) classify(pki config.PKI, l local) (edited, unedited []key) {
	shared := slices.DeleteFunc(slices.Clone(l.keys), func(k key) bool { return r.OwnWeb && k.daemon })
	units := map[string]bool{}
	for _, k := range shared {
		if name, _ := k.value.(string); k.file && isCopy(pki, name) && l.Files[k.path] == nil {
			continue // an adoption replaces a lost copy
		}
		if known := r.Known[k.path]; known != nil && !slices.Contains(known, k.digest(l.ControllerSettings)) {
			units[k.unit()] = true
		}
	}
	for _, k := range shared {
		if units[k.unit()] {
			edited = append(edited, k)
		} else {
			unedited = append(unedited, k)
		}
	}
	return edited, unedited
}
