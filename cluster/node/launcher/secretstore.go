package launcher

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// SecretStore keeps the secrets of a node's instances in a tmpfs of its own, which only root can
// enter. It outlives the launcher, but not a reboot. For each instance it has
//
//	ID/values/NAME   the directory that the instance sees
//	ID/values.N      a secret that is mounted at a path of its own
//	ID/generation    written last: the generation that the values were fetched for
type SecretStore struct {
	directory string
	mounting  sync.Mutex
}

// secretsRoot holds a mount point for each node of the machine.
const secretsRoot = "/run/ciao-secrets"

// NewSecretStore returns the store of the node with a mark. It is mounted when it is first needed.
func NewSecretStore(mark string) *SecretStore {
	return &SecretStore{directory: filepath.Join(secretsRoot, mark)}
}

// mounted reports whether the directory is a mount point.
func (s *SecretStore) mounted() bool {
	var own, parent unix.Stat_t
	return unix.Stat(s.directory, &own) == nil && unix.Stat(secretsRoot, &parent) == nil && own.Dev != parent.Dev
}

// mount does not rely on /run, which may be on a disk, and which tenants must not fill.
func (s *SecretStore) mount() error {
	s.mounting.Lock()
	defer s.mounting.Unlock()
	if s.mounted() {
		return nil
	}
	if err := os.MkdirAll(s.directory, 0o700); err != nil {
		return err
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	err := unix.Mount("ciao-secrets", s.directory, "tmpfs", flags, "mode=700,noswap")
	if errors.Is(err, unix.EINVAL) { // before Linux 6.4, or in a user namespace
		err = unix.Mount("ciao-secrets", s.directory, "tmpfs", flags, "mode=700")
	}
	if err != nil {
		return fmt.Errorf("mount a tmpfs at %s: %w", s.directory, err)
	}
	return nil
}

func (s *SecretStore) marker(id string) string { return filepath.Join(s.directory, id, "generation") }

// values returns the directory that an instance sees, and creates it if it is missing.
func (s *SecretStore) values(id string) (string, error) {
	if err := s.mount(); err != nil {
		return "", err
	}
	directory := filepath.Join(s.directory, id, "values")
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return "", err
	}
	return directory, os.Chmod(directory, 0o755)
}

// has reports whether all values of a generation are there.
func (s *SecretStore) has(id string, generation uint64) bool {
	text, _ := os.ReadFile(s.marker(id)) // without it they are fetched again
	return string(text) == markerText(generation)
}

func markerText(generation uint64) string { return strconv.FormatUint(generation, 10) + "\n" }

// put replaces an instance's values.
func (s *SecretStore) put(id string, generation uint64, spec cluster.WorkloadSpec, values map[string][]byte) error {
	directory, err := s.clear(id, spec)
	if err == nil {
		err = driver.WriteSecrets(directory, spec, values)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(s.marker(id), []byte(markerText(generation)), 0o600)
}

// clear removes an instance's values. It leaves the sources of their mounts empty, because without
// them the engine cannot open a stopped container's files.
func (s *SecretStore) clear(id string, spec cluster.WorkloadSpec) (directory string, err error) {
	if directory, err = s.values(id); err != nil {
		return "", err
	}
	if err := os.RemoveAll(s.marker(id)); err != nil {
		return "", err
	}
	return directory, errors.Join(
		removeEntries(directory, func(string) bool { return true }),
		removeEntries(filepath.Dir(directory), func(name string) bool { return name != filepath.Base(directory) }),
		driver.ReserveSecrets(directory, spec))
}

func (s *SecretStore) remove(id string) error {
	return errors.Join(os.RemoveAll(s.marker(id)), os.RemoveAll(filepath.Join(s.directory, id)))
}

// collect removes the secrets of unknown instances.
func (s *SecretStore) collect(known func(id string) bool) error {
	return removeEntries(s.directory, func(id string) bool { return !known(id) })
}

func removeEntries(directory string, unwanted func(name string) bool) error {
	entries, err := os.ReadDir(directory)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		if unwanted(entry.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(directory, entry.Name())))
		}
	}
	return err
}

// Remove deletes all secrets and the tmpfs. The launcher must not be running.
func (s *SecretStore) Remove() error {
	// Another mount namespace may keep the tmpfs alive, so empty it first.
	err := s.collect(func(string) bool { return false })
	if err == nil && s.mounted() {
		err = unix.Unmount(s.directory, unix.MNT_DETACH)
	}
	if err == nil {
		err = os.RemoveAll(s.directory)
	}
	if err != nil {
		return fmt.Errorf("remove the secrets in %s: %w", s.directory, err)
	}
	_ = os.Remove(secretsRoot) // it fails while another node has secrets
	return nil
}
