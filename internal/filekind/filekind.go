// Package filekind reports the files of OneDrive and similar services as regular files and
// directories. On Windows they are reparse points, which package os marks with [fs.ModeIrregular]
// although they can be read like any other.
package filekind

import (
	"io/fs"
	"os"
)

// Stat is like [os.Stat].
func Stat(name string) (fs.FileInfo, error) {
	info, err := os.Stat(name)
	return Plain(info), err
}

// Lstat is like [os.Lstat]. Junctions and other non-symbolic links stay irregular.
func Lstat(name string) (fs.FileInfo, error) {
	info, err := os.Lstat(name)
	return unlessLink(info, func() (fs.FileInfo, error) { return os.Stat(name) }), err
}

// Plain clears [fs.ModeIrregular] in the description of an open file, or of a link's target.
func Plain(info fs.FileInfo) fs.FileInfo {
	if !irregular(info) {
		return info
	}
	return plain{info}
}

// unlessLink is like Plain, but leaves links unchanged. A file is a link if following it fails or
// yields a different mode.
func unlessLink(info fs.FileInfo, follow func() (fs.FileInfo, error)) fs.FileInfo {
	if !irregular(info) {
		return info
	}
	if target, err := follow(); err != nil || target.Mode() != info.Mode() {
		return info
	}
	return plain{info}
}

func irregular(info fs.FileInfo) bool { return info != nil && info.Mode()&fs.ModeIrregular != 0 }

type plain struct{ fs.FileInfo }

func (p plain) Mode() fs.FileMode { return p.FileInfo.Mode() &^ fs.ModeIrregular }
