package draft

import (
	"bytes"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// Bounds of the text in a form.
const (
	maxMainText  = 512 << 10 // bytes of the main file, and of .env
	maxOtherText = 256 << 10 // of all other files together
	maxTexts     = 30        // other files
	maxLoose     = 8         // files without text in a folder, above which it is listed as a whole
)

// FormLimits fit what a form can have: the texts, with room for edits, and a whole upload.
var FormLimits = Limits{Fields: 5 * machine.MaxUploadFiles, FieldBytes: 2 << 20, Files: machine.MaxUploadFiles, FileBytes: machine.MaxUploadBytes}

// A mask stands for a value that only the draft has. It is not [cluster.Withheld], which would keep
// a secret's old value if the draft were lost.
func mask(n int) string { return "<entered:" + strconv.Itoa(n) + ">" }

var (
	anyMask = lazyregexp.New(`<entered:\d+>`)
	// assignment does not match the padded end of a value in base64.
	assignment = lazyregexp.New(`^(\s*(?:export\s+)?[\w.-]+\s*(?:=|: ))["']*[^="']`)
)

// Show decides what the form shows. kept is the source without its secrets, as a check returns it.
// A file that kept lacks may hold a secret, so its new text is shown only for the main file.
func (d Draft) Show(kept source.Source) Draft {
	next := d
	next.shown, next.masked, next.secret = map[string]string{}, map[string]string{}, map[string]bool{}
	if len(kept.Files) == 0 && !d.mayHaveSecrets() {
		kept = d.Source
	}
	room, texts := maxOtherText, maxTexts
	for n, f := range next.Source.Files {
		public, secret := d.publicLines(f.Name, n == 0, kept)
		next.secret[f.Name] = secret
		switch own := n == 0 || f.Name == envName; {
		case public == nil, own && len(f.Content) > maxMainText:
			continue
		case !own && (len(f.Content) > room || texts == 0 || !isPlain(f.Content)):
			continue
		case !own:
			room, texts = room-len(f.Content), texts-1
		}
		if text, readable := Text(f); readable {
			next.shown[f.Name] = next.maskLines(f.Name, text, public)
		}
	}
	next.variables = maps.Clone(d.Source.Variables)
	for name, value := range next.variables {
		public := value == kept.Variables[name] || value == d.Base.Variables[name] || value == d.variables[name]
		if _, known := kept.Variables[name]; !known && d.Base.Variables[name] != cluster.Withheld && !anyMask.MatchString(d.variables[name]) {
			public = true
		}
		if !public {
			next.variables[name] = mask(1)
		}
	}
	return next
}

// secretKeys are the keys without which no file can make a secret of another file or a variable.
var secretKeys = lazyregexp.New(`secrets|repositories|` + cluster.Withheld)

// mayHaveSecrets judges files that could not be checked.
func (d Draft) mayHaveSecrets() bool {
	return len(d.masked) > 0 || slices.ContainsFunc(slices.Concat(d.Source.Files, d.Base.Files), func(f source.File) bool {
		text, readable := Text(f)
		return d.secret[f.Name] || secretKeys.MatchString(text) || !readable && secretKeys.Match(f.Content)
	})
}

// Public returns the source with only the content that the form shows or the base has.
func (d Draft) Public() source.Source {
	public := d.Source
	public.Files, public.Variables = slices.Clone(d.Source.Files), d.variables
	for n, f := range public.Files {
		if !has(d.Base, f) {
			public.Files[n].Content = []byte(d.shown[f.Name])
		}
	}
	return public
}

// publicLines returns a test for the lines of a file that may be shown, or nil if none may be.
func (d Draft) publicLines(name string, main bool, kept source.Source) (public func(line string) bool, secret bool) {
	redacted, checked := find(kept, name)
	before, shown := d.shown[name]
	switch checked = checked && redacted.Omitted == ""; {
	case checked && machine.IsWithheld(redacted.Content), !checked && d.secret[name]:
		return nil, true
	case checked:
		text, _ := Text(redacted)
		return among(strings.Split(text, "\n")), false
	case main:
		hidden := among(slices.Collect(maps.Values(d.masked)))
		return func(line string) bool { return !hidden(line) }, false
	case name == envName, strings.Contains(before, cluster.Withheld), anyMask.MatchString(before):
		known := among(strings.Split(before, "\n"))
		return func(line string) bool { return known(line) || strings.HasPrefix(line, "#") }, false
	case shown:
		return func(string) bool { return true }, false
	}
	return nil, false
}

func among(lines []string) func(string) bool {
	set := make(map[string]bool, len(lines))
	for _, line := range lines {
		set[line] = true
	}
	return func(line string) bool { return set[line] }
}

func (d *Draft) maskLines(name, text string, public func(string) bool) string {
	lines := strings.Split(text, "\n")
	for n, line := range lines {
		if public(line) || strings.TrimSpace(line) == "" || anyMask.MatchString(line) {
			continue
		}
		lines[n] = mask(n + 1)
		if match := assignment.FindStringSubmatch(line); match != nil {
			lines[n] = match[1] + lines[n]
		}
		d.masked[name+"\n"+lines[n]] = line
	}
	return strings.Join(lines, "\n")
}

func (d *Draft) unmask(name, text string) string {
	lines := strings.Split(text, "\n")
	for n, line := range lines {
		if original, masked := d.masked[name+"\n"+line]; masked {
			lines[n] = original
		}
	}
	return strings.Join(lines, "\n")
}

// unrestored refuses masks whose line was edited, or whose draft is gone.
func (d *Draft) unrestored() (refusals []source.Remark) {
	const text = " stands for a value that the server no longer has; enter the value again"
	for _, f := range d.Source.Files {
		if content := string(f.Content); strings.Contains(content, "<entered:") && !has(d.Base, f) {
			for n, line := range strings.Split(content, "\n") {
				if found := anyMask.FindString(line); found != "" && len(refusals) < maxTexts {
					refusals = append(refusals, source.Remark{File: f.Name, Line: n + 1, Text: found + text})
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(d.Source.Variables)) {
		if found := anyMask.FindString(d.Source.Variables[name]); found != "" {
			refusals = append(refusals, source.Remark{Text: "variable " + name + ": " + found + text})
		}
	}
	return refusals
}

// Text returns the text of a file as the command line reads it, and whether it has any.
func Text(f source.File) (text string, readable bool) {
	text, err := textfile.Decode(f.Content)
	return text, err == nil && f.Omitted == ""
}

// isPlain reports whether an edit can keep a file's encoding.
func isPlain(content []byte) bool { return utf8.Valid(content) && bytes.IndexByte(content, 0) < 0 }

// encodeLike gives edited text the byte-order mark and the line ends of a file in UTF-8.
func encodeLike(old []byte, text string) []byte {
	const mark = "\ufeff"
	if crlf := bytes.Count(old, []byte("\r\n")); crlf > 0 && crlf == bytes.Count(old, []byte("\n")) {
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	if bytes.HasPrefix(old, []byte(mark)) {
		text = mark + text
	}
	return []byte(text)
}

// Entry is a file, a folder or a variable in the form.
type Entry struct {
	Name, Key string
	Text      string
	Editable  bool // Text is its content
	Secret    bool
	Held      bool // only the draft has its content
	Folder    bool
	Omitted   bool // only the cluster has its content
	Files     int  // in a folder
	Bytes     int
}

// Entries lists what the form shows.
type Entries struct {
	Main, Env Entry
	Others    []Entry
	Variables []Entry
	Masked    bool // some text has a mask
	Withheld  bool // some text has [cluster.Withheld]
}

// Entries returns what [Draft.Show] has decided.
func (d Draft) Entries() (all Entries) {
	loose := map[string]int{}
	for _, f := range d.Source.Files {
		if folder, _, nested := strings.Cut(f.Name, "/"); nested && folder != "" && d.shown[f.Name] == "" {
			loose[folder]++
		}
	}
	folders := map[string]int{} // index in Others
	for n, f := range d.Source.Files {
		e := Entry{Name: f.Name, Key: Key(f.Name), Secret: d.secret[f.Name], Omitted: f.Omitted != "", Bytes: len(f.Content)}
		e.Text, e.Editable = d.shown[f.Name]
		e.Held, e.Folder = !e.Editable && !has(d.Base, f), e.Omitted && f.Omitted != cluster.OmittedFile
		all.note(e.Text)
		switch folder, _, _ := strings.Cut(f.Name, "/"); {
		case n == 0:
			all.Main = e
		case f.Name == envName:
			all.Env = e
		case e.Editable || loose[folder] <= maxLoose:
			all.Others = append(all.Others, e)
		default:
			if _, listed := folders[folder]; !listed {
				folders[folder], all.Others = len(all.Others), append(all.Others, Entry{Name: folder, Key: Key(folder), Folder: true})
			}
			whole := &all.Others[folders[folder]]
			whole.Files, whole.Bytes, whole.Held = whole.Files+1, whole.Bytes+e.Bytes, whole.Held || e.Held
		}
	}
	for _, name := range slices.Sorted(maps.Keys(d.variables)) {
		all.Variables = append(all.Variables, Entry{Name: name, Key: Key(name), Text: d.variables[name]})
		all.note(d.variables[name])
	}
	return all
}

func (all *Entries) note(text string) {
	all.Masked, all.Withheld = all.Masked || anyMask.MatchString(text), all.Withheld || strings.Contains(text, cluster.Withheld)
}
