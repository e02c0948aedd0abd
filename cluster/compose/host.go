package compose

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/filekind"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// hostKind is the type of a mounted path on the user's machine.
type hostKind int

const (
	absent hostKind = iota
	emptyFolder
	fullFolder
	regularFile
)

// hostPath is a mounted path on the user's machine.
type hostPath struct {
	kind hostKind
	info fs.FileInfo // nil if it is absent
	err  error       // why it cannot be mounted
}

var (
	// systemPath matches paths that are meaningful only on the container's host.
	systemPath = lazyregexp.New(`^(/private)?(` + strings.Join(strings.Fields(`
		/(etc|home|Users|root|tmp|usr|usr/local|usr/share|var|var/lib|var/log|var/tmp)?
		/(proc|sys|dev|run|var/run|boot|bin|sbin|lib|lib32|lib64|tmp/\.X11-unix|var/log/journal)(/.*)?
		/usr/(bin|sbin|lib|lib64|libexec|include)(/.*)? /usr/src(/(linux|kernels).*)?
		/var/lib/(docker|containerd|containers|kubelet|dbus)(/.*)?
		/etc/(passwd|group|shadow|gshadow|hosts|hostname|resolv\.conf|machine-id|os-release)
		([A-Za-z]:)?/(Windows(/.*)?)?`), "|") + `)$`)
	dataOnSystemPath = lazyregexp.New(`^/run/(media|desktop/mnt)/.`)
	dockerSocket     = lazyregexp.New(`(docker|podman|containerd)[^/]*\.sock(\.raw)?$|/pipe/docker`)
)

// inspect examines a path, and caches the result.
func (t *translator) inspect(path string) hostPath {
	found, known := t.hostPaths[path]
	if !known {
		found.err = t.classify(path, &found)
		t.hostPaths[path] = found
	}
	return found
}

func (t *translator) classify(path string, found *hostPath) (err error) {
	if dockerSocket.MatchString(filepath.ToSlash(path)) {
		return errors.New("mounting Docker's socket would give a container its whole node; remove the mount, or run this service in a VM with Docker")
	}
	if t.isSystem(path) {
		return fmt.Errorf("%s belongs to the host, which containers cannot see; use a volume and `ciao cp`, or a VM", t.hostName(path))
	}
	found.info, err = filekind.Stat(path)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && filepath.Ext(path) != ".sock":
		return nil
	case err != nil && !missing:
		return t.unreadable(path, err)
	case missing || !found.info.IsDir() && !found.info.Mode().IsRegular():
		return fmt.Errorf("%s is a socket, pipe or device of the host; reach it over the network, or use a VM", t.hostName(path))
	}
	file, err := os.Open(path)
	if err != nil {
		return t.unreadable(path, err)
	}
	defer file.Close()
	if found.kind = regularFile; found.info.IsDir() {
		found.kind = fullFolder
		entries, err := file.ReadDir(len(placeholders) + 1)
		if (err == nil || errors.Is(err, io.EOF)) && !slices.ContainsFunc(entries, isContent) {
			found.kind = emptyFolder
		}
	}
	return nil
}

// placeholders are the files that keep an otherwise empty folder in Git.
var placeholders = []string{".gitkeep", ".keep", ".gitignore"}

func isContent(entry fs.DirEntry) bool {
	return entry.IsDir() || !slices.Contains(placeholders, entry.Name())
}

// isSystem reports whether a path, or what it links to, is part of the operating system or is the
// user's whole home directory.
func (t *translator) isSystem(path string) bool {
	if isTimeZone(path) || t.inProject(path) && filepath.Dir(t.WorkingDir) != t.WorkingDir {
		return false
	}
	home, _ := os.UserHomeDir()
	for _, name := range []string{path, resolved(path)} {
		slashed := filepath.ToSlash(name)
		if name == home || systemPath.MatchString(slashed) && !dataOnSystemPath.MatchString(slashed) {
			return true
		}
	}
	return false
}

func isTimeZone(path string) bool {
	return filepath.ToSlash(path) == "/etc/localtime" || filepath.ToSlash(path) == "/etc/timezone"
}

// inProject reports whether a path is in the project's directory, and does not link out of it.
func (t *translator) inProject(path string) bool {
	_, inside := below(resolved(t.WorkingDir), resolved(path))
	return inside
}

// resolved calls the package-level function resolved, and caches the result.
func (t *translator) resolved(path string) string {
	if t.targets[path] == "" {
		t.targets[path] = resolved(path)
	}
	return t.targets[path]
}

// resolved follows the symbolic links of the part of a path that exists.
func resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if filepath.Dir(path) == path {
		return path
	}
	return filepath.Join(resolved(filepath.Dir(path)), filepath.Base(path))
}

// below returns a file's slash-separated path relative to a directory, and whether the file is that
// directory or inside it.
func below(dir, path string) (string, bool) {
	relative, err := filepath.Rel(dir, path)
	return filepath.ToSlash(relative), err == nil && filepath.IsLocal(relative)
}

// hostName returns a form of a path that does not depend on where the project is checked out.
func (t *translator) hostName(path string) string {
	relative, inside := below(t.WorkingDir, path)
	switch written := t.anchored[path]; {
	case relative == ".":
		return relative
	case inside:
		return "./" + relative
	case written != "":
		return filepath.ToSlash(filepath.Clean(written))
	case relative == "":
		return path
	}
	return relative
}
