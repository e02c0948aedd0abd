package image

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/arch"
)

// formatFiles is the format of the result of an [Extraction]. Its Disk is a directory.
const formatFiles = "files"

// Extraction makes files, such as container images, from unpacked Debian packages. The packages'
// maintainer scripts do not run.
type Extraction struct {
	Name     string
	Suite    string
	Packages []string

	// Files are copied to /build beside the packages. Its make.sh is run there, in a chroot, by
	// BusyBox's shell, and leaves the results in /out.
	Files fs.FS
}

// Extract returns the directory with the results of an extraction, and runs it first if the store
// does not have them. It needs the same programs as [Store.Build].
func (s *Store) Extract(ctx context.Context, e Extraction, report Report) (dir string, err error) {
	if err := (Recipe{Suite: e.Suite, Packages: e.Packages}).check(); err != nil {
		return "", err
	}
	digest, err := e.digest()
	if err != nil {
		return "", err
	}
	img, err := s.make(ctx, Image{Name: e.Name, Digest: digest, Format: formatFiles, Origin: Built, Arch: storedArch(arch.Host())}, report, e.args)
	return img.Disk, err
}

// Extracted returns the directory with the results of an extraction, if the store has them.
func (s *Store) Extracted(e Extraction) (dir string, found bool) {
	digest, err := e.digest()
	if err != nil {
		return "", false
	}
	img, found := s.built(digest)
	return img.Disk, found
}

// digest covers everything that decides the results, except the versions of the packages.
func (e Extraction) digest() (string, error) {
	sum := sha256.New()
	fmt.Fprintln(sum, e.Name+storedArch(arch.Host()), e.Suite, e.Packages)
	err := fs.WalkDir(e.Files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(e.Files, name)
		fmt.Fprintln(sum, name, len(content), string(content))
		return err
	})
	return "recipe:" + hex.EncodeToString(sum.Sum(nil)[:16]), err
}

func (e Extraction) args(mode, work string) ([]string, error) {
	own, out := filepath.Join(work, "own"), filepath.Join(work, formatFiles)
	if err := os.CopyFS(filepath.Join(own, "build"), e.Files); err != nil {
		return nil, fmt.Errorf("write the scripts of %s: %w", e.Name, err)
	}
	if err := os.Mkdir(out, 0o755); err != nil {
		return nil, err
	}
	return slices.Concat(commonArgs(mode, arch.Host()), []string{
		"--variant=extract",
		"--include=busybox-static," + strings.Join(e.Packages, ","),
		"--extract-hook=sync-in " + quoted(own) + " /",
		`--extract-hook=mkdir "$1/out" && chroot "$1" /bin/busybox sh /build/make.sh`,
		"--extract-hook=sync-out /out " + quoted(out),
		e.Suite, "-",
	}, hostSources(e.Suite)), nil
}
