package state

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Lock is a held flock. It ends with the process, however the process ends.
type Lock struct{ file *flock.Flock }

// errLocked says that somebody else holds the lock.
var errLocked = errors.New("locked")

// Acquire takes the lock at path without waiting. It writes the note into the file for commands
// that are refused.
func Acquire(path, note string) (*Lock, error) {
	for {
		f := flock.New(path)
		switch locked, err := f.TryLock(); {
		case err != nil:
			return nil, err
		case !locked:
			holder, _ := os.ReadFile(path)
			return nil, fmt.Errorf("%w by %.200s", errLocked, bytes.TrimSpace(holder))
		case !sameFile(f, path): // its last holder removed it between our open and our lock
			f.Close()
			continue
		}
		if note != "" {
			os.WriteFile(path, []byte(note), 0o600)
		}
		return &Lock{f}, nil
	}
}

func sameFile(f *flock.Flock, path string) bool {
	ours, err := f.Stat()
	if err != nil {
		return false
	}
	theirs, err := os.Stat(path)
	return err == nil && os.SameFile(ours, theirs)
}

// Await takes the lock as soon as it is free.
func Await(ctx context.Context, path, note string, limit time.Duration) (*Lock, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		l, err := Acquire(path, note)
		if !errors.Is(err, errLocked) || wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return l, err
		}
	}
}

// Held tells whether somebody holds the lock at path.
func Held(path string) bool {
	f := flock.New(path, flock.SetFlag(os.O_RDONLY))
	defer f.Close()
	free, err := f.TryRLock()
	return err == nil && !free
}

// Release releases the lock, and leaves its file.
func (l *Lock) Release() { l.file.Close() }

// ReleaseAndRemove leaves no file. Whoever waits for the removed one notices (sameFile).
func (l *Lock) ReleaseAndRemove() {
	os.Remove(l.file.Path())
	l.file.Close()
}

// lockWait is how long a command waits for another one to finish with the same instance.
const lockWait = 3 * time.Second

// allocationWait is how long one waits to choose a name and an address. Many may want to at once,
// and each is done in a moment.
const allocationWait = time.Minute

// Hold takes the instance's lock for a command.
func (l Layout) Hold(ctx context.Context, name, verb string) (*Lock, error) {
	return l.hold(ctx, name, verb, lockWait)
}

func (l Layout) hold(ctx context.Context, name, verb string, patience time.Duration) (*Lock, error) {
	if err := l.Prepare(); err != nil {
		return nil, err
	}
	lock, err := Await(ctx, l.Dir(name)+LockSuffix, fmt.Sprintf("ccloudvm %s (process %d)", verb, os.Getpid()), patience)
	if errors.Is(err, errLocked) {
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is %v: wait until that has finished", name, err), Cause: err}
	}
	if err != nil {
		return nil, ccloudvm.HostError("cannot lock "+name, err)
	}
	return lock, nil
}

// Take is Hold for a command that needs the instance's record.
func (l Layout) Take(ctx context.Context, name, verb string) (*Lock, *Record, error) {
	return l.TakeWithin(ctx, name, verb, lockWait)
}

// TakeWithin is Take for a command that waits longer for its turn.
func (l Layout) TakeWithin(ctx context.Context, name, verb string, patience time.Duration) (*Lock, *Record, error) {
	if err := CheckName(name); err != nil {
		return nil, nil, err
	}
	lock, err := l.hold(ctx, name, verb, patience)
	if err != nil {
		return nil, nil, err
	}
	r, err := l.Load(name)
	if errors.Is(err, ccloudvm.ErrNotFound) {
		lock.ReleaseAndRemove()
	} else if err != nil {
		lock.Release()
	}
	return lock, r, err
}

// Allocate runs work while nobody else chooses a name or an address.
func (l Layout) Allocate(ctx context.Context, work func(names []string) error) error {
	global, err := Await(ctx, filepath.Join(l.State, allocationLock), "ccloudvm", allocationWait)
	if err != nil {
		return ccloudvm.HostError("the state directory is locked", err)
	}
	defer global.Release()
	names, err := l.Names()
	if err != nil {
		return err
	}
	return work(names)
}
