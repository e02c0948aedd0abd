package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// Place says how a carrier reaches a volume from the node. Exactly one field is set. Only root may
// read a stored Place, because it can contain a key.
type Place struct {
	Directory string `json:"directory,omitempty"` // of a volume of files
	File      File   `json:"file,omitzero"`       // a disk
	RBD       RBD    `json:"rbd,omitzero"`        // a disk
}

// File is a disk in a file of the node.
type File struct {
	Path string `json:"path"`
	// qcow2 or raw; a qcow2 file must not have a backing file
	Format cluster.ImageFormat `json:"format"`
}

// RBD is a disk in a Ceph cluster, which QEMU opens itself.
type RBD struct {
	// path of the Ceph cluster's configuration, readable for everybody, because QEMU is not root
	Configuration string `json:"configuration"`
	Pool          string `json:"pool"`
	Namespace     string `json:"namespace,omitempty"`
	Image         string `json:"image"`
	User          string `json:"user"` // without the leading "client."
	Key           Key    `json:"key"`  // of the user
}

// Content is the content of the volume; empty if no field is set.
func (p Place) Content() cluster.VolumeContent {
	switch {
	case p.Directory != "":
		return cluster.ContentFiles
	case p.File != File{}, p.RBD != RBD{}:
		return cluster.ContentDisk
	}
	return ""
}

// Check returns an error of class cluster.ErrInvalid if the place is wrong. Check every place that
// comes from a storage driver.
func (p Place) Check() error {
	var problems cluster.Problems
	set := 0
	for _, is := range []bool{p.Directory != "", p.File != File{}, p.RBD != RBD{}} {
		if is {
			set++
		}
	}
	if set != 1 {
		problems.Add("place", "must be one of a directory, a file and an RBD image; %d are set", set)
	}
	if p.Directory != "" && !filepath.IsAbs(p.Directory) {
		problems.Add("directory", "%q is not an absolute path", p.Directory)
	}
	if p.File != (File{}) {
		p.File.check(&problems)
	}
	if p.RBD != (RBD{}) {
		p.RBD.check(&problems)
	}
	return cluster.Wrap(problems.Err(), "place of a volume")
}

func (f File) check(problems *cluster.Problems) {
	if !filepath.IsAbs(f.Path) {
		problems.Add("file.path", "%q is not an absolute path", f.Path)
	}
	if f.Format != cluster.FormatQcow2 && f.Format != cluster.FormatRaw {
		problems.Add("file.format", "is %q; a disk is qcow2 or raw", f.Format)
	}
}

func (r RBD) check(problems *cluster.Problems) {
	if !filepath.IsAbs(r.Configuration) {
		problems.Add("rbd.configuration", "%q is not an absolute path", r.Configuration)
	}
	for field, value := range map[string]string{"pool": r.Pool, "image": r.Image, "user": r.User, "key": string(r.Key)} {
		if value == "" {
			problems.Add("rbd."+field, "is missing")
		}
	}
}

// Key is a Ceph user's key, in base64 as in keyrings. It never appears in messages or logs.
type Key string

// String, GoString and LogValue hide the key.
func (Key) String() string       { return "(a key)" }
func (Key) GoString() string     { return "(a key)" }
func (Key) LogValue() slog.Value { return slog.StringValue("(a key)") }

// File returns a file without a name that has the key, so that a program gets it without showing it
// on the command line. Whoever has the descriptor reads the key through /proc/self/fd. The caller
// closes the file.
func (k Key) File() (*os.File, error) {
	fd, err := unix.MemfdCreate("key", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("pass on the key: %w", err)
	}
	file := os.NewFile(uintptr(fd), "key")
	if _, err := file.WriteString(string(k)); err != nil {
		return nil, errors.Join(fmt.Errorf("pass on the key: %w", err), file.Close())
	}
	return file, nil
}
