package instance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/wait"

	"github.com/gofrs/flock"
)

// lock is a held flock. It ends with the process, however the process ends.
type lock struct{ file *flock.Flock }

// errLocked says that somebody else holds the lock.
var errLocked = errors.New("locked")

// acquire takes the lock at path without waiting. It writes the note into the file for commands
// that are refused.
func acquire(path, note string) (*lock, error) {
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
		return &lock{f}, nil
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

// await takes the lock as soon as it is free.
func await(ctx context.Context, path, note string, limit time.Duration) (*lock, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		l, err := acquire(path, note)
		if !errors.Is(err, errLocked) || wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return l, err
		}
	}
}

// held tells whether somebody holds the lock at path.
func held(path string) bool {
	f := flock.New(path, flock.SetFlag(os.O_RDONLY))
	defer f.Close()
	free, err := f.TryRLock()
	return err == nil && !free
}

func (l *lock) release() { l.file.Close() }

// releaseAndRemove leaves no file. Whoever waits for the removed one notices (sameFile).
func (l *lock) releaseAndRemove() {
	os.Remove(l.file.Path())
	l.file.Close()
}

// lockWait is how long a command waits for another one to finish with the same instance.
const lockWait = 3 * time.Second

// allocationWait is how long one waits to choose a name and an address. Many may want to at once,
// and each is done in a moment.
const allocationWait = time.Minute

// hold takes the instance's lock for a command.
func (m *Manager) hold(ctx context.Context, name, verb string) (*lock, error) {
	if err := m.Layout.prepare(); err != nil {
		return nil, hostError("cannot create the state directory", err)
	}
	l, err := await(ctx, m.Layout.Dir(name)+lockSuffix, fmt.Sprintf("ccloudvm %s (process %d)", verb, os.Getpid()), lockWait)
	if errors.Is(err, errLocked) {
		return nil, &ccloudvm.Error{Class: ccloudvm.ErrState, Text: fmt.Sprintf("%s is %v: wait until that has finished", name, err), Cause: err}
	}
	if err != nil {
		return nil, hostError("cannot lock "+name, err)
	}
	return l, nil
}

// take is hold for a command that needs the instance's record.
func (m *Manager) take(ctx context.Context, name, verb string) (*lock, *Record, error) {
	if err := CheckName(name); err != nil {
		return nil, nil, err
	}
	l, err := m.hold(ctx, name, verb)
	if err != nil {
		return nil, nil, err
	}
	r, err := m.load(name)
	if errors.Is(err, ccloudvm.ErrNotFound) {
		l.releaseAndRemove()
	} else if err != nil {
		l.release()
	}
	return l, r, err
}
