package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/statefile"
)

const (
	contextSuffix = ".pem"
	lockTimeout   = 30 * time.Second
)

// Contexts are a user's saved logins. Each is a login file, contexts/NAME.pem, and the file
// current-context names the default. Files are replaced atomically, so only writers take a lock.
type Contexts struct{ Directory string }

// UserContexts returns the contexts in the user's configuration directory.
func UserContexts() (Contexts, error) {
	directory, err := os.UserConfigDir()
	if err != nil {
		return Contexts{}, failed(cluster.ErrInvalid, "there is no directory for contexts: %w", err)
	}
	return Contexts{filepath.Join(directory, "ciao")}, nil
}

// File returns the path of a context's login file.
func (c Contexts) File(name string) string {
	return filepath.Join(c.Directory, "contexts", name+contextSuffix)
}

func (c Contexts) currentFile() string { return filepath.Join(c.Directory, "current-context") }

// CheckContextName refuses names that are not distinct file names on every system.
func CheckContextName(name string) error {
	if !cluster.ValidName(name) || !filepath.IsLocal(name) { // Windows reserves names such as con
		return failed(cluster.ErrInvalid, "%q cannot name a context; use 1 to 63 lower-case letters, digits and hyphens, with no hyphen at either end", name)
	}
	return nil
}

// Names returns the names of all contexts, sorted.
func (c Contexts) Names() (names []string, err error) {
	entries, err := os.ReadDir(filepath.Join(c.Directory, "contexts"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, entry := range entries {
		if name, ok := strings.CutSuffix(entry.Name(), contextSuffix); ok && CheckContextName(name) == nil {
			names = append(names, name)
		}
	}
	return names, err
}

// Current returns the name of the current context, or "" if there is none.
func (c Contexts) Current() (string, error) {
	text, err := readText(c.currentFile())
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) { // HOME may be /dev/null
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// Check returns cluster.ErrNotFound, with the names that exist, unless there is such a context.
func (c Contexts) Check(name string) error {
	if _, err := os.Lstat(c.File(name)); CheckContextName(name) == nil && !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if names, _ := c.Names(); len(names) > 0 {
		return failed(cluster.ErrNotFound, "there is no context %q; choose from %s", name, strings.Join(names, ", "))
	}
	return failed(cluster.ErrNotFound, "there is no context %q; add one with `ciao login FILE`", name)
}

// Load reads a context.
func (c Contexts) Load(name string) (Login, error) {
	if err := c.Check(name); err != nil {
		return Login{}, err
	}
	login, err := LoadLogin(c.File(name))
	if err == nil && login.Controller == "" {
		err = failed(cluster.ErrInvalid, "%s has no line ciao-controller; run `ciao login --replace FILE`", c.File(name))
	}
	return login, err
}

// LoadLogin is [ReadLogin] for a file.
func LoadLogin(name string) (Login, error) {
	file, err := os.Open(name)
	if err != nil {
		return Login{}, err
	}
	defer file.Close()
	return ReadLogin(name, file)
}

// Save stores a context and makes it the current one. Unless replace is set, it refuses with
// cluster.ErrExists to overwrite the login of another user or cluster. It reports whether the
// context existed.
func (c Contexts) Save(ctx context.Context, name string, login Login, replace bool) (existed bool, err error) {
	if err := CheckContextName(name); err != nil {
		return false, err
	}
	err = c.locked(ctx, func() error {
		if existed = c.Check(name) == nil; existed && !replace {
			if err := c.mayRenew(name, login); err != nil {
				return err
			}
		}
		if err := statefile.Write(c.File(name), login.Encode(), true); err != nil {
			return err
		}
		return statefile.Write(c.currentFile(), []byte(name+"\n"), true)
	})
	return existed, err
}

func (c Contexts) mayRenew(name string, login Login) error {
	const remedy = "choose another name with --name, or overwrite it with --replace"
	switch old, err := c.Load(name); {
	case err != nil:
		return failed(cluster.ErrExists, "context %q exists and cannot be read; %s", name, remedy)
	case !old.SameUser(login):
		return failed(cluster.ErrExists, "context %q is another login (%q at %s): %s; %s",
			name, old.Certificate.Subject.CommonName, old.Controller, old.difference(login), remedy)
	}
	return nil
}

// Use makes a context the current one.
func (c Contexts) Use(ctx context.Context, name string) error {
	if _, err := c.Load(name); err != nil {
		return err
	}
	return c.locked(ctx, func() error { return statefile.Write(c.currentFile(), []byte(name+"\n"), true) })
}

// Delete removes contexts with their keys, or none if one does not exist. If the current one is
// among them, no other takes its place: the next command must not reach another cluster unasked.
func (c Contexts) Delete(ctx context.Context, names ...string) error {
	for _, name := range names {
		if err := c.Check(name); err != nil {
			return err
		}
	}
	return c.locked(ctx, func() error {
		current, _ := c.Current() // an unreadable file must not keep a key on the disk
		for _, name := range names {
			files := []string{c.File(name) + ".new", c.File(name)} // a killed login leaves the first
			if name == current {
				files = append([]string{c.currentFile()}, files...)
			}
			for _, file := range files {
				if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return err
				}
			}
		}
		return nil
	})
}

func (c Contexts) locked(ctx context.Context, change func() error) error {
	if err := os.MkdirAll(filepath.Join(c.Directory, "contexts"), 0o700); err != nil {
		return fmt.Errorf("cannot store contexts: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	lock := flock.New(filepath.Join(c.Directory, "contexts.lock"))
	if _, err := lock.TryLockContext(ctx, 20*time.Millisecond); err != nil {
		return fmt.Errorf("cannot lock %s, which another ciao command may hold: %w", lock.Path(), err)
	}
	defer lock.Close()
	return change()
}
