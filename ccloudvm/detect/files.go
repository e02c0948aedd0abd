package detect

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/ciaocloud/ciao/internal/clip"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

const (
	maxFileSize  = 1 << 20
	maxTotalSize = 32 << 20
	maxEntries   = 2000   // of one directory
	maxVisits    = 50_000 // of entries, in all searches for directories
)

// safeName matches the names that may be used in the file. They cannot be options or template
// actions, and only their spaces need quoting in a shell.
var safeName = lazyregexp.New(`^[\pL\pN_.][\pL\pM\pN_.@+/ -]{0,199}$`)

// needsUTF8 lists the extensions of the files that npm, uv or mise cannot read in UTF-16.
var needsUTF8 = []string{".json", ".toml", ".python-version", ".tool-versions"}

// list returns the first entries of a directory, sorted by name.
func (d *detector) list(dir string) []fs.DirEntry {
	if entries, ok := d.listings[dir]; ok || !d.isDir(dir) || len(d.listings) > 2*maxDirectories {
		return entries
	}
	file, err := d.files.Open(dir)
	if err != nil {
		return nil
	}
	defer file.Close()
	var entries []fs.DirEntry
	if file, ok := file.(fs.ReadDirFile); ok {
		entries, _ = file.ReadDir(maxEntries) // a partial listing is still useful
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	d.listings[dir] = entries
	return entries
}

func (d *detector) isDir(name string) bool {
	info, err := fs.Stat(d.files, name)
	return err == nil && info.IsDir()
}

// subdirectories omits symbolic links and unsafe names.
func (d *detector) subdirectories(dir string) (names []string) {
	for _, entry := range d.list(dir) {
		if d.visited++; d.visited > maxVisits {
			break
		}
		if name := path.Join(dir, entry.Name()); entry.IsDir() && safeName.MatchString(name) {
			names = append(names, name)
		}
	}
	return names
}

func matchName(pattern, name string) bool {
	ok, _ := path.Match(pattern, name) // an invalid pattern matches nothing
	return ok
}

// first returns the path of the first of these regular files that dir has, or "". A name that
// starts with * is a pattern.
func (d *detector) first(dir string, names ...string) string {
	for _, name := range names {
		if strings.HasPrefix(name, "*") {
			entries := d.list(dir)
			if i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return matchName(name, e.Name()) }); i >= 0 {
				name = entries[i].Name()
			}
		}
		if info, err := fs.Stat(d.files, path.Join(dir, name)); err == nil && info.Mode().IsRegular() {
			return path.Join(dir, name)
		}
	}
	return ""
}

// head returns up to limit bytes of a regular file, and nothing if there is no such file.
func (d *detector) head(name string, limit int64) ([]byte, error) {
	if d.first(".", name) != name || name == "" {
		return nil, nil
	}
	if d.unread <= 0 {
		return nil, errors.New("the manifests exceed 32 MiB in total")
	}
	file, err := d.files.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, limit))
	d.unread -= len(data)
	return data, err
}

// text returns a file for searching, as far as it can be read. A missing file is empty.
func (d *detector) text(dir, name string) string {
	data, _ := d.head(path.Join(dir, name), maxFileSize)
	if text, err := textfile.Decode(data); err == nil {
		return text
	}
	return string(data)
}

// parse passes the text of a file to a parser, unless the file is missing. If the file is broken,
// parse adds a note, and returns the reason to leave out the commands that need it.
func (d *detector) parse(name string, parser func(text string) error) (problem string) {
	data, err := d.head(name, maxFileSize+1)
	if len(data) > maxFileSize {
		err = errors.New("it is larger than 1 MiB")
	}
	if err == nil && data != nil {
		text, encodingErr := textfile.Decode(data)
		if encodingErr != nil { // most likely a name or a comment in a legacy encoding
			text = strings.ToValidUTF8(string(data), "?")
		}
		err = parser(text)
	}
	if err == nil && slices.Contains(data, 0) && slices.Contains(needsUTF8, path.Ext(name)) {
		d.block("%s has an encoding that its tools reject; save it as UTF-8.", name)
		return name + " is not UTF-8"
	}
	if err == nil {
		return ""
	}
	cause, _, _ := strings.Cut(err.Error(), "\n")
	d.block("%s cannot be read (%s); fix it to have it used.", name, clip.Runes(cause, 120))
	return name + " cannot be read"
}

func asJSON(into any) func(string) error {
	return func(text string) error {
		err := json.Unmarshal([]byte(text), into)
		if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			if mismatch.Field == "" {
				return errors.New("it is not a JSON object")
			}
			return nil // the other fields are decoded, and package managers tolerate old forms
		}
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return fmt.Errorf("line %d: %w", 1+strings.Count(text[:syntax.Offset], "\n"), err)
		}
		return err
	}
}

func asTOML(into any) func(string) error {
	return func(text string) error {
		err := toml.Unmarshal([]byte(text), into)
		if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
			line, _ := syntax.Position()
			return fmt.Errorf("line %d: %w", line, err)
		}
		return err
	}
}

func asYAML(into any) func(string) error {
	return func(text string) error {
		documents, err := yamlfile.Parse(text)
		if err != nil || len(documents) == 0 {
			return err
		}
		return documents[0].Root().Decode(into)
	}
}

// items returns the elements of a decoded list. Any other value is a list of one.
func items(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}

// field returns a key of a decoded mapping, or nil.
func field(value any, key string) any {
	mapping, _ := value.(map[string]any)
	return mapping[key]
}

// shortForm returns a string that may be written alone, or under a key of a mapping.
func shortForm(value any, key string) string {
	text, ok := value.(string)
	if !ok {
		text, _ = field(value, key).(string)
	}
	return text
}

// submatch returns the first group of the first match, or "".
func submatch(pattern *lazyregexp.Regexp, text string) string {
	if match := pattern.FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}

// keepInGuest makes a directory guest_only, unless a file or symbolic link is in the way.
func (d *detector) keepInGuest(name string) {
	if !fs.ValidPath(name) || name == "." || !safeName.MatchString(name) {
		return
	}
	for dir := name; dir != "."; dir = path.Dir(dir) {
		if info, err := fs.Lstat(d.files, dir); !errors.Is(err, fs.ErrNotExist) && (err != nil || !info.IsDir()) {
			return
		}
	}
	d.guestOnly = appendNew(d.guestOnly, name)
}

// isEmpty reports whether a directory is absent, or has only git's placeholders.
func (d *detector) isEmpty(dir string) bool {
	entries := d.list(dir)
	if _, listed := d.listings[dir]; !listed {
		return !d.isDir(dir)
	}
	return !slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		return !slices.Contains([]string{".gitkeep", ".gitignore", ".keep"}, entry.Name())
	})
}
