package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// own lists the directories that start empty in a machine.
var own = []string{"/var/lib/docker", "/var/lib/containerd", "/var/lib/ciao", "/var/log", "/tmp"}

// ownDirectories replaces the directories below root that Docker and ciao write to with private
// ones, which are stored in dir. The directories in kept stay visible.
func ownDirectories(root, dir string, kept []string) error {
	for _, path := range own {
		if err := os.MkdirAll(filepath.Join(dir, path), 0o755); err != nil {
			return err
		}
		if err := keep(kept, path, dir); err != nil {
			return err
		}
	}
	if err := os.Chmod(filepath.Join(dir, "tmp"), 0o777|os.ModeSticky); err != nil {
		return err
	}
	if err := ownEtc(filepath.Join(root, "etc"), filepath.Join(dir, "etc")); err != nil {
		return fmt.Errorf("copy /etc: %w", err)
	}
	run := filepath.Join(root, "run")
	if err := unix.Mount("tmpfs", run, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755"); err != nil {
		return fmt.Errorf("mount /run: %w", err)
	}
	if err := ownVarLib(filepath.Join(root, "var/lib"), filepath.Join(dir, "var/lib"), filepath.Join(run, "lib")); err != nil {
		return err
	}
	for _, path := range own {
		if err := bind(filepath.Join(dir, path), filepath.Join(root, path)); err != nil {
			return err
		}
	}
	return os.Mkdir(filepath.Join(run, "lock"), 0o777|os.ModeSticky)
}

func bind(from, to string) error {
	if err := unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("mount %s: %w", to, err)
	}
	return nil
}

// ownVarLib mounts private over host, and adds the host's entries that private lacks. The mount
// points in /var/lib must not be the host's: when the host removes a directory, as `singlevm
// cleanup` does, the kernel detaches the mounts on it in every namespace.
//
// The entries are mounted below staging, so that removing private can never reach the host's files.
func ownVarLib(host, private, staging string) error {
	entries, err := os.ReadDir(host)
	if err != nil {
		return err
	}
	if err := os.Mkdir(staging, 0o755); err != nil {
		return err
	}
	if err := unix.Mount(private, staging, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount %s: %w", staging, err)
	}
	for _, entry := range entries {
		if slices.Contains(own, "/var/lib/"+entry.Name()) {
			continue
		}
		from, to := filepath.Join(host, entry.Name()), filepath.Join(staging, entry.Name())
		err := copyEntry(from, to)
		if err == nil && entry.IsDir() {
			err = bind(from, to)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the host may have removed it
			return err
		}
	}
	if err := unix.Mount(staging, host, "", unix.MS_MOVE, ""); err != nil {
		return fmt.Errorf("mount %s: %w", host, err)
	}
	return os.Remove(staging)
}

// ownEtc mounts a copy over host. The copy lacks ciao's configuration and systemd units.
func ownEtc(host, private string) error {
	err := filepath.WalkDir(host, func(path string, entry fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, host)
		switch {
		case err != nil:
		case name == "/ciao" || strings.HasPrefix(name, "/systemd/") && strings.HasPrefix(entry.Name(), "ciao"):
			if entry.IsDir() {
				return fs.SkipDir
			}
		case name == "/resolv.conf": // it may be a link into /run
			resolver, _ := os.ReadFile(path)
			err = errors.Join(os.WriteFile(private+name, resolver, 0o644), os.Chmod(private+name, 0o644))
		default:
			err = copyEntry(path, private+name)
		}
		if errors.Is(err, fs.ErrNotExist) { // the host has just removed it
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return bind(private, host)
}

// copyEntry copies a file, a symbolic link, or a directory without its contents, and preserves the
// owner, mode and modification time. It skips special files.
func copyEntry(from, to string) error {
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	switch info.Mode().Type() {
	case fs.ModeSymlink:
		target, err := os.Readlink(from)
		if err != nil {
			return err
		}
		return os.Symlink(target, to)
	case fs.ModeDir:
		err = os.Mkdir(to, 0o700)
	case 0:
		var content []byte
		if content, err = os.ReadFile(from); err == nil {
			err = os.WriteFile(to, content, 0o600)
		}
	default:
		return nil
	}
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return errors.Join(os.Chown(to, int(owner.Uid), int(owner.Gid)), os.Chmod(to, info.Mode()), os.Chtimes(to, info.ModTime(), info.ModTime()))
}
