// Package draft holds the files of a project while a browser edits them.
//
// The form carries all text that may be shown. A [Draft] on the server adds what a form cannot
// carry: binary and large files, exact line ends, and the values of secrets. If the draft is gone,
// [Draft.Edit] asks for those again, and never continues silently without them.
package draft

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"maps"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/compose-spec/compose-go/v2/cli"

	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/cluster/web/internal/diff"
)

// Names of the files that have their own fields.
const (
	pastedName   = "compose.yaml"
	manifestName = "manifest.yaml" // for a pasted manifest
	envName      = ".env"
)

// Draft is a source that is being edited. Its exported methods return changed copies.
type Draft struct {
	Source source.Source // as it was entered, with the values of secrets; the main file is the first
	Base   source.Source // the stored source that the edit began with, if any

	// The caller sets these.
	Project  string // whose stored source is edited; empty for a new one
	BaseTag  string // identifies the stored version that the edit began with
	Previous string // id of the draft that this one was made from

	shown     map[string]string // the text that the form has for a file
	masked    map[string]string // the original of each line that the form has masked, by file and masked line
	secret    map[string]bool   // files that are secrets as a whole
	variables map[string]string // the values that the form has
}

// Of returns the draft of a stored source, or of an empty one.
func Of(stored source.Source) Draft { return Draft{Source: stored, Base: stored}.Show(stored) }

// Size is roughly the memory that a draft holds. Its overhead bounds the number of files, too.
func (d Draft) Size() (size int) {
	const overhead = 4 << 10
	for _, f := range slices.Concat(d.Source.Files, d.Base.Files) {
		size += overhead + len(f.Content) + len(d.shown[f.Name])
	}
	for _, texts := range []map[string]string{d.masked, d.variables, d.Source.Variables} {
		for key, text := range texts {
			size += len(key) + len(text) + 64
		}
	}
	return size
}

// Key returns the suffix of the fields of a file or variable. Browsers would alter some names.
func Key(name string) string { return base64.RawURLEncoding.EncodeToString([]byte(name)) }

func nameOf(key string) string {
	name, _ := base64.RawURLEncoding.DecodeString(key) // garbage names no file
	return string(name)
}

// Private reports whether a field may hold the value of a secret.
func Private(field string) bool {
	kind, _, _ := strings.Cut(field, ":")
	return slices.Contains([]string{"env", "new", "variable", "add-text"}, kind) || field == "text:"+Key(envName)
}

// Typed reports whether a field holds what the user has typed.
func Typed(field string) bool {
	kind, _, _ := strings.Cut(field, ":")
	return slices.Contains([]string{"name", "text", "profiles", "add-path"}, kind)
}

// Edit applies a form. An absent field changes nothing. The refusals concern the form itself; the
// result is valid in spite of them.
func (d Draft) Edit(f Form) (_ Draft, refusals []source.Remark) {
	d.Source.Files, d.Source.Variables, d.shown = slices.Clone(d.Source.Files), maps.Clone(d.Source.Variables), maps.Clone(d.shown)
	if len(d.Source.Files) == 0 {
		d.Source.Put(cmp.Or(f.Values.Get("main-name"), pastedName), nil)
	}
	held := d.editTexts(f)
	profiles := strings.FieldsFunc(f.Values.Get("profiles"), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if f.Values.Has("profiles") && !slices.Equal(profiles, d.Source.Profiles) {
		d.Source.Profiles = profiles
	}
	for _, key := range f.Values["remove"] {
		d.remove(nameOf(key))
		delete(held, nameOf(key))
	}
	for _, key := range f.Values["remove-variable"] {
		delete(d.Source.Variables, nameOf(key))
	}
	refusals = d.addTyped(f)
	uploads, rivals := d.withoutRivals(f)
	d.addUploads(uploads)
	d.namePasted(f.Values.Get("text"))
	refusals = append(refusals, rivals...)
	for _, name := range slices.Sorted(maps.Keys(held)) {
		if held[name] && !d.differs(name) {
			refusals = append(refusals, source.Remark{File: name, Missing: name, Text: "the server no longer has it; upload or enter it again"})
		}
	}
	return d, append(refusals, d.unrestored()...)
}

// editTexts applies the text areas. It returns the files that the form expects the draft to hold,
// with true for those that it lacks.
func (d *Draft) editTexts(f Form) (held map[string]bool) {
	held = map[string]bool{}
	for _, key := range f.Values["held"] {
		held[nameOf(key)] = !d.differs(nameOf(key))
	}
	for _, field := range slices.Sorted(maps.Keys(f.Values)) {
		kind, key, keyed := strings.Cut(field, ":")
		name, text := nameOf(key), f.Values.Get(field)
		switch {
		case field == "text":
			d.editText(d.Source.Files[0].Name, text)
		case field == "env" && text == "" && d.shown[envName] != "":
			d.remove(envName)
		case field == "env":
			d.editText(envName, text)
		case !keyed || name == "":
		case kind == "text":
			if _, exists := find(d.Source, name); !exists {
				d.Source.Put(name, nil)
			}
			if _, shown := d.shown[name]; !shown {
				d.shown[name] = "" // a lost draft has shown it
			}
			d.editText(name, text)
		case kind == "variable" && text != d.variables[name]:
			if d.Source.Variables == nil {
				d.Source.Variables = map[string]string{}
			}
			d.Source.Variables[name] = text
		}
	}
	return held
}

func (d *Draft) editText(name, text string) {
	if text != d.shown[name] {
		old, _ := find(d.Source, name)
		d.Source.Put(name, encodeLike(old.Content, d.unmask(name, text)))
	}
}

// addTyped adds the files that were typed in, and renames files.
func (d *Draft) addTyped(f Form) (refusals []source.Remark) {
	for _, field := range slices.Sorted(maps.Keys(f.Values)) {
		kind, key, _ := strings.Cut(field, ":")
		name, text := nameOf(key), f.Values.Get(field)
		switch to, at := cleanName(text), index(d.Source, name); {
		case name == "" || text == "":
		case kind == "new":
			d.Source.Put(name, []byte(text))
		case kind != "path" || at < 0 || to == name || to == "":
		case index(d.Source, to) >= 0:
			refusals = append(refusals, source.Remark{File: name, Text: "it cannot be renamed to " + to + ", which exists; remove that file first"})
		default:
			d.Source.Files[at].Name = to
		}
	}
	name, text := cleanName(f.Values.Get("add-path")), f.Values.Get("add-text")
	if name == "" && text != "" {
		name = "unnamed"
		for index(d.Source, name) >= 0 {
			name += "-too"
		}
		refusals = append(refusals, source.Remark{File: name, Text: "the new file has no path; enter one for it under Other files"})
	}
	if name != "" {
		d.Source.Put(name, []byte(text))
	}
	return refusals
}

func cleanName(name string) string {
	if name = strings.TrimSpace(name); name == "" {
		return ""
	}
	return path.Clean(name)
}

// withoutRivals drops each upload that would overwrite text typed into the same form.
func (d *Draft) withoutRivals(f Form) (uploads []Upload, refusals []source.Remark) {
	for _, u := range f.Uploads {
		name, field := "", ""
		switch kind, key, _ := strings.Cut(u.Field, ":"); kind {
		case "main":
			name, field = d.Source.Files[0].Name, "text"
		case "env-file":
			name, field = envName, "env"
		case "upload":
			name, field = nameOf(key), "text:"+key
		}
		if text := f.Values.Get(field); name != "" && strings.TrimSpace(text) != "" && text != d.shown[name] {
			refusals = append(refusals, source.Remark{File: name, Text: "you have entered text and chosen a file; the text was kept, so choose the file again"})
		} else {
			uploads = append(uploads, u)
		}
	}
	return uploads, refusals
}

// namePasted names a new project's pasted file compose.yaml or manifest.yaml, by its format.
func (d *Draft) namePasted(text string) {
	main, name := &d.Source.Files[0], pastedName
	if d.Base.BaseVersion > 0 || main.Name != pastedName && main.Name != manifestName || text == "" || text == d.shown[main.Name] {
		return
	}
	if source.IsManifest(text) {
		name = manifestName
	}
	if index(d.Source, name) < 0 {
		main.Name = name
	}
}

func (d *Draft) addUploads(uploads []Upload) {
	// A folder that has a Compose file is the project's directory.
	whole := slices.ContainsFunc(uploads, func(u Upload) bool {
		_, inside, _ := strings.Cut(u.Name, "/")
		return u.Field == "folder" && slices.Contains(cli.DefaultFileNames, inside)
	})
	replaced := map[string]bool{}
	for _, u := range uploads {
		kind, key, _ := strings.Cut(u.Field, ":")
		name, folder := u.Name, ""
		_, inside, _ := strings.Cut(u.Name, "/")
		switch {
		case u.Field == "main":
			if d.blank() {
				d.remove(name)
				d.Source.Files[0].Name = name
			}
			name = d.Source.Files[0].Name
		case u.Field == "env-file":
			name = envName
		case u.Field == "folder":
			if whole {
				name = inside
			}
			if top, _, nested := strings.Cut(name, "/"); nested {
				folder = top
			}
		case kind == "upload":
			name = nameOf(key)
		case kind == "folder":
			folder = nameOf(key)
			name = path.Join(folder, cmp.Or(inside, u.Name))
		}
		if folder != "" && !replaced[folder] {
			replaced[folder] = true
			d.remove(folder)
		}
		d.Source.Put(name, u.Data)
	}
	d.chooseMain()
}

// blank reports whether the main file is still to be entered.
func (d *Draft) blank() bool {
	return d.Base.BaseVersion == 0 && len(bytes.TrimSpace(d.Source.Files[0].Content)) == 0
}

// chooseMain replaces a blank main file with an uploaded Compose file, or else any YAML file.
func (d *Draft) chooseMain() {
	if !d.blank() {
		return
	}
	others := d.Source.Files[1:]
	at := slices.IndexFunc(others, func(f source.File) bool { return slices.Contains(cli.DefaultFileNames, f.Name) })
	if at < 0 {
		at = slices.IndexFunc(others, func(f source.File) bool { return path.Ext(f.Name) == ".yaml" || path.Ext(f.Name) == ".yml" })
	}
	if at >= 0 {
		d.Source.Files = slices.Concat(others[at:at+1], others[:at], others[at+1:])
	}
}

// remove removes a file, or a folder with its files, but never the main file.
func (d *Draft) remove(name string) {
	d.Source.Files = slices.Concat(d.Source.Files[:1], slices.DeleteFunc(d.Source.Files[1:], func(f source.File) bool { return within(f.Name, name) }))
}

// within reports whether a name is that of a folder or file, or below it.
func within(name, folder string) bool { return name == folder || strings.HasPrefix(name, folder+"/") }

// differs reports whether a file, or any in a folder, is not that of the base.
func (d *Draft) differs(name string) bool {
	return slices.ContainsFunc(d.Source.Files, func(f source.File) bool {
		return within(f.Name, name) && (len(f.Content) > 0 || f.Name != d.Source.Files[0].Name) && !has(d.Base, f)
	})
}

// Rebase makes a draft an edit of a later stored source. Files that only that source has changed
// come from it. A file that both have changed is merged if possible, and otherwise stays as it is
// in the draft.
func (d Draft) Rebase(stored source.Source) Draft {
	mine := d.Source
	d.Source.Files = nil
	for n, f := range mine.Files {
		switch theirs, exists := find(stored, f.Name); {
		case !has(d.Base, f), !exists && n == 0:
			if base, _ := find(d.Base, f.Name); exists && mergeable(base) && mergeable(f) && mergeable(theirs) {
				if merged, ok := diff.Merge(string(base.Content), string(f.Content), string(theirs.Content)); ok {
					f.Content = []byte(merged)
				}
			}
			d.Source.Files = append(d.Source.Files, f)
		case exists:
			d.Source.Files = append(d.Source.Files, theirs)
		}
	}
	for _, f := range stored.Files {
		if index(mine, f.Name) < 0 && !has(d.Base, f) {
			d.Source.Files = append(d.Source.Files, f)
		}
	}
	if slices.Equal(mine.Profiles, d.Base.Profiles) {
		d.Source.Profiles = stored.Profiles
	}
	if maps.Equal(mine.Variables, d.Base.Variables) {
		d.Source.Variables = stored.Variables
	}
	d.Base, d.Source.BaseVersion, d.Source.BaseID = stored, stored.BaseVersion, stored.BaseID
	return d
}

func mergeable(f source.File) bool { return len(f.Content) > 0 && isPlain(f.Content) }

func index(s source.Source, name string) int {
	return slices.IndexFunc(s.Files, func(f source.File) bool { return f.Name == name })
}

func find(s source.Source, name string) (source.File, bool) {
	if at := index(s, name); at >= 0 {
		return s.Files[at], true
	}
	return source.File{}, false
}

// has reports whether a source has a file with the same name and content.
func has(s source.Source, f source.File) bool {
	other, exists := find(s, f.Name)
	return exists && other.Omitted == f.Omitted && bytes.Equal(other.Content, f.Content)
}
