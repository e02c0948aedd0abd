package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// needed lists the directories that a command needs even if they are in /tmp: its own, the
// checkout, and those that the environment names. Parents come before their children.
func needed(program string) ([]string, error) {
	program, err := filepath.Abs(program)
	if err != nil {
		return nil, err
	}
	here, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	all := []string{filepath.Dir(program), here}
	for dir := here; dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			all = append(all, dir)
		}
	}
	for _, name := range []string{"HOME", "PATH", "TMPDIR", "XDG_CACHE_HOME", "GOROOT", "GOPATH", "GOCACHE", "GOMODCACHE", "GOTMPDIR"} {
		all = append(all, filepath.SplitList(os.Getenv(name))...)
	}
	var found []string
	for _, dir := range all {
		if real, err := filepath.EvalSymlinks(dir); err == nil && filepath.IsAbs(real) {
			found = append(found, real)
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

// keep mounts the directories that lie below hidden at the same place below root.
func keep(directories []string, hidden, root string) error {
	for _, dir := range directories {
		if !strings.HasPrefix(dir, hidden+"/") {
			continue
		}
		inside := filepath.Join(root, dir)
		if err := os.MkdirAll(inside, 0o755); err != nil {
			return err
		}
		if err := bind(dir, inside); err != nil {
			return err
		}
	}
	return nil
}
