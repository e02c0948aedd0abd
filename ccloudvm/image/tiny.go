package image

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/internal/busybox"
	"github.com/ciaocloud/ciao/templates"
)

const tinySuite = "bookworm"

// tinyPackages are what the tiny image is made of, and made by.
func tinyPackages(a arch.Arch) []string {
	return append([]string{
		// lua reads the seed's YAML
		a.CloudKernel, "busybox-static", "dropbear-bin", "lua5.4", "lua-yaml",
		"e2fsprogs", "fdisk", "util-linux", // to grow the root file system
	}, bootPackages(a)...)
}

// Tiny returns the image "tiny", made on this machine from Debian packages when the store does not
// have it: Debian's kernel for clouds, busybox and dropbear, booted by BIOS or UEFI, in less than
// 40 MB. It understands a NoCloud seed's host name, network, users, SSH keys, files and commands;
// keys that are nobody's in particular are those of the user ciao and of root. It is made by what
// [Store.Build] needs, in seconds.
func (s *Store) Tiny(ctx context.Context, report Report) (Image, error) {
	return s.TinyFor(ctx, "", report)
}

// TinyFor is [Store.Tiny] for an architecture, as in [Recipe.Arch].
func (s *Store) TinyFor(ctx context.Context, architecture string, report Report) (Image, error) {
	a, err := arch.Parse(architecture)
	if err != nil {
		return Image{}, err
	}
	digest, err := tinyDigest(a)
	if err != nil {
		return Image{}, err
	}
	img := Image{Name: "tiny", Digest: digest, Format: "qcow2", Origin: Built, Arch: storedArch(a)}
	return s.make(ctx, img, report, func(mode, work string) ([]string, error) { return tinyArgs(a, mode, work) })
}

// tinyFile is one of the tiny image's own programs, or make, the script that makes its disk.
type tinyFile struct{ path, text string }

// tinyFiles reads them. In the image a shell script's name has no ending.
func tinyFiles(a arch.Arch) ([]tinyFile, error) {
	var files []tinyFile
	for _, name := range templates.Names("images/tiny") {
		text, err := templates.Read(name)
		if file := path.Base(name); file == "make.sh" || file == "inittab" {
			text, err = templates.Render(name, struct{ Arch arch.Arch }{a})
		}
		if err != nil {
			return nil, err
		}
		files = append(files, tinyFile{"tiny/" + strings.TrimSuffix(path.Base(name), ".sh"), text})
	}
	return files, nil
}

// tinyDigest names everything that decides what the image is, but for the versions of the packages.
func tinyDigest(a arch.Arch) (string, error) {
	files, err := tinyFiles(a)
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	fmt.Fprintln(sum, tinySuite, tinyPackages(a), busybox.Wget)
	for _, file := range files {
		fmt.Fprintln(sum, file.path, len(file.text), file.text)
	}
	return "recipe:" + hex.EncodeToString(sum.Sum(nil)[:16]), nil
}

func tinyArgs(a arch.Arch, mode, work string) ([]string, error) {
	files, err := tinyFiles(a)
	if err != nil {
		return nil, err
	}
	own, script := filepath.Join(work, "own"), ""
	if err := os.MkdirAll(filepath.Join(own, "tiny"), 0o755); err != nil {
		return nil, fmt.Errorf("write the programs of the tiny image: %w", err)
	}
	for _, file := range append(files, tinyFile{"tiny/wget", busybox.Wget}) {
		if err := os.WriteFile(filepath.Join(own, file.path), []byte(file.text), 0o644); err != nil {
			return nil, fmt.Errorf("write the programs of the tiny image: %w", err)
		}
		if file.path == "tiny/make" {
			script = file.text
		}
	}
	args := append(commonArgs(mode, a), "--variant=extract", "--include="+strings.Join(tinyPackages(a), ","), "--dpkgopt=path-exclude=/usr/share/doc/*",
		"--extract-hook=sync-in "+quoted(own)+" /", "--extract-hook="+script, handOut(mode, "--extract-hook=", "disk", filepath.Join(work, "disk.qcow2")),
		tinySuite, "-")
	return slices.Concat(args, hostSources(tinySuite)), nil
}
