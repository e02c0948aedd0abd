package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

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
	err := errors.Join(removeGroups(filepath.Base(p.dir)), os.RemoveAll(p.dir), p.lock.Close())
	if err != nil {
		return fmt.Errorf("remove %s: %w", p.dir, err)
	}
	return nil
}
