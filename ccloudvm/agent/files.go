package agent

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/settings"
)

// The limits of all copied files together. The files are sent before each start.
const (
	maxFiles = 2000
	maxBytes = 16 << 20
)

// A File is to be written to the guest before the agent starts.
type File struct {
	Path    string // relative to the guest's home directory
	Content []byte
	Mode    fs.FileMode
}

// Files returns the user's instructions, and the agent's settings merged with the user's.
// projectDir and top are the project's directory and the top of its checkout in the guest. Each
// warning names something of the user's that was left out.
func (a *Agent) Files(hostHome, projectDir, top string) (files []File, warnings []string, err error) {
	c := copier{home: hostHome}
	fields := strings.NewReplacer("{project}", projectDir, "{top}", top)
	for _, name := range slices.Sorted(maps.Keys(a.spec.Settings)) {
		file, format := a.spec.Settings[name], formats[filepath.Ext(name)]
		var own map[string]any
		if found := c.read(name); len(found) == 1 {
			if own, err = format.parse(found[0].Content); err != nil {
				c.warn(name, fmt.Sprintf("it is not valid %s (%v); correct the file", format.name, err))
			}
		}
		content, err := file.merge(format, own, fields)
		if err != nil {
			return nil, nil, fmt.Errorf("cannot compose ~/%s for %s: %w", name, a.Title, err)
		} else if content != nil {
			files = append(files, File{filepath.Clean(name), content, 0o600})
		}
	}
	for _, name := range a.spec.Copy {
		for _, file := range c.readAll(name) {
			// A settings file in a copied directory must not bypass its allow-list.
			if !a.isSettings(file.Path) {
				files = append(files, file)
			}
		}
	}
	return files, c.warnings, nil
}

func (a *Agent) isSettings(path string) bool {
	for name := range a.spec.Settings {
		if filepath.Clean(name) == path {
			return true
		}
	}
	return false
}

// A copier reads files from the user's home directory, within the limits.
type copier struct {
	home         string
	count, bytes int
	warnings     []string
}

func (c *copier) warn(name, cause string) {
	c.warnings = append(c.warnings, fmt.Sprintf("~/%s is not copied: %s", name, cause))
}

// readAll reads a file or a directory. It reads a directory's entries separately, so that one
// oversized skill does not exclude the others.
func (c *copier) readAll(name string) (files []File) {
	entries, err := os.ReadDir(filepath.Join(c.home, name))
	if err != nil {
		return c.read(name)
	}
	for _, entry := range entries {
		if !isSkipped(entry.Name()) {
			files = append(files, c.read(filepath.Join(name, entry.Name()))...)
		}
	}
	return files
}

// read returns all files at or below name, or none. It follows symbolic links.
func (c *copier) read(name string) (files []File) {
	name = filepath.Clean(name)
	if c.home == "" || !exists(filepath.Join(c.home, name)) {
		return nil
	}
	found, problems := settings.Settings{Dotfiles: []string{name}}.ReadDotfiles(c.home)
	if _, err := os.Stat(filepath.Join(c.home, name)); err != nil {
		c.warn(name, "it is a broken symbolic link; repair or remove it")
	} else if len(problems) > 0 {
		c.warn(name, "it is unreadable or too large, or it links to credentials; check its permissions, size and target")
	}
	size := 0
	for _, file := range found {
		if !slices.ContainsFunc(strings.Split(strings.TrimPrefix(file.Name, name), "/"), isSkipped) {
			files, size = append(files, File{file.Name, file.Data, file.Mode}), size+len(file.Data)
		}
	}
	if c.count+len(files) > maxFiles || c.bytes+size > maxBytes {
		c.warn(name, fmt.Sprintf("the agent's files would exceed %d files or %d MiB; remove some", maxFiles, maxBytes>>20))
		return nil
	}
	c.count, c.bytes = c.count+len(files), c.bytes+size
	return files
}

// isSkipped reports whether an entry of a copied directory stays on the host. Hidden files, such as
// .env, often hold keys, and installed dependencies may be built for the host.
func isSkipped(name string) bool {
	return strings.HasPrefix(name, ".") || name == "node_modules" || name == "__pycache__"
}
