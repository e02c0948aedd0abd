package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gofrs/flock"
)

// placePattern names the directories that hold machines' files; /tmp may lie in memory.
const placePattern = "/var/tmp/ciao-testmachine-*"

// place is where a machine has its files and control groups; its lock is held while the machine
// lives.
type place struct {
	dir  string
	lock *flock.Flock
}

// newPlace removes what killed ones left, and makes a new one.
func newPlace() (*place, error) {
	done, err := alone()
	if err != nil {
		return nil, err
	}
	defer done()
	old, err := filepath.Glob(placePattern)
	if err != nil {
		return nil, err
	}
	for _, dir := range old {
		left := &place{dir, flock.New(filepath.Join(dir, "lock"))}
		if dead, err := left.lock.TryLock(); err == nil && dead {
			if err := left.clear(); err != nil {
				fmt.Fprintf(os.Stderr, "testmachine: %v\n", err)
			}
		}
	}
	dir, err := os.MkdirTemp(filepath.Dir(placePattern), filepath.Base(placePattern))
	if err != nil {
		return nil, err
	}
	p := &place{dir, flock.New(filepath.Join(dir, "lock"))}
	if err := p.lock.Lock(); err != nil {
		return nil, err
	}
	return p, nil
}

// alone keeps others from making and removing places until done is called: one that is not locked
// yet, or not any more, looks like what a killed machine left.
func alone() (done func() error, err error) {
	parent := flock.New(filepath.Dir(placePattern), flock.SetFlag(os.O_RDONLY))
	if err := parent.Lock(); err != nil {
		return nil, fmt.Errorf("lock %s: %w", parent.Path(), err)
	}
	return parent.Close, nil
}

func (p *place) remove() error {
	done, err := alone()
	if err != nil {
		return err
	}
	return errors.Join(p.clear(), done())
}

func (p *place) clear() error {
	err := errors.Join(removeGroups(filepath.Base(p.dir)), p.removeMountPoints(), os.RemoveAll(p.dir), p.lock.Close())
	if err != nil {
		return fmt.Errorf("remove %s: %w", p.dir, err)
	}
	return nil
}

// mountPoints is the file with the directories that were made on the user's machine to mount
// something there.
func mountPoints(dir string) string { return filepath.Join(dir, "mount-points") }

// removeMountPoints leaves them to another machine while there is one: it may have mounted
// something there, too, and the kernel would take that away with the directory.
func (p *place) removeMountPoints() error {
	made, err := os.ReadFile(mountPoints(p.dir))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if heir, found := p.another(); found {
		list, err := os.OpenFile(mountPoints(heir), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		_, err = list.Write(made)
		return errors.Join(err, list.Close())
	}
	for path := range strings.FieldsSeq(string(made)) {
		_ = os.Remove(path) // the user may use it by now
	}
	return nil
}

// another finds the directory of another machine that lives.
func (p *place) another() (string, bool) {
	all, _ := filepath.Glob(placePattern) // the pattern is right
	for _, dir := range all {
		if dir == p.dir {
			continue
		}
		lock := flock.New(filepath.Join(dir, "lock"))
		dead, err := lock.TryLock()
		if err == nil && !dead {
			return dir, true
		}
		_ = lock.Close() // it was ours alone
	}
	return "", false
}
