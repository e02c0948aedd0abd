package foreign

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// translation collects the notes and problems of one document. Paths are those of the foreign file.
type translation struct {
	places          yamlfile.Places
	notes, problems yamlfile.Problems
	names           map[string]string // translated name → the name as written
	unknown         int               // number of unknown and repeated keys
}

// decode reads a document. Unknown and repeated keys are only noted, because all three systems
// accept them, unless strict says that data would be lost.
func decode(document yamlfile.Document, into any, strict func(yamlfile.Problem) bool) *translation {
	t := &translation{names: map[string]string{}}
	var err error
	t.places, err = document.Decode(into)
	found, _ := errors.AsType[yamlfile.Problems](err)
	for _, p := range found {
		switch {
		case !p.Lenient, strict != nil && strict(p):
			t.problems = append(t.problems, p)
			continue
		case p.Other > 0:
			p.Text += "; the last one counts"
		default:
			p.Text = "ignored: " + p.Text
		}
		t.notes = append(t.notes, p)
		t.unknown++
	}
	if t.unknown > yamlfile.MaxProblems { // the decoder has stopped reporting them
		t.fail("", "more than %d keys are unknown or repeated; remove or correct them", yamlfile.MaxProblems)
	}
	return t
}

func (t *translation) at(path, format string, args ...any) yamlfile.Problem {
	place, _ := t.places.Of(path)
	return yamlfile.Problem{Place: place, Path: path, Text: fmt.Sprintf(format, args...)}
}

func (t *translation) note(path, format string, args ...any) {
	t.notes = append(t.notes, t.at(path, format, args...))
}

func (t *translation) fail(path, format string, args ...any) {
	if len(t.problems) <= yamlfile.MaxProblems {
		t.problems = append(t.problems, t.at(path, format, args...))
	}
}

func (t *translation) failed() bool { return len(t.problems) > 0 }

func (t *translation) has(path string) bool {
	_, written := t.places[path]
	return written
}

// ignore notes each of the keys that the file has.
func (t *translation) ignore(reason string, paths ...string) {
	for _, path := range paths {
		if t.has(path) {
			t.note(path, "ignored: %s", reason)
		}
	}
}

// result returns the notes for the user, or the problems. The problems include the unknown keys,
// because a misspelt key is often their cause.
func (t *translation) result(file string, format Format) ([]string, error) {
	byLine := func(a, b yamlfile.Problem) int { return cmp.Or(a.Line-b.Line, a.Column-b.Column) }
	if t.failed() {
		sorting.SortStable(t.problems, byLine)
		return nil, fmt.Errorf("%s: %w: %w", file, cluster.ErrInvalid, fmt.Errorf("as %s: %w", format, append(t.problems, t.notes[:t.unknown]...)))
	}
	sorting.SortStable(t.notes, byLine)
	notes := []string{fmt.Sprintf("%s is %s", file, format)}
	for _, n := range t.notes {
		notes = append(notes, file+": "+n.String())
	}
	return notes, nil
}

// origins maps paths of ciao's workload file to the paths that they were translated from. The
// empty path is the workload itself.
type origins map[string]string

// of returns the origin of a path, or of the innermost value around it.
func (o origins) of(path string) string {
	for path != "" && o[path] == "" {
		path = path[:max(strings.LastIndexAny(path, ".["), 0)]
	}
	return o[path]
}

// workload fills in defaults, and reports invalid values at the keys that they came from.
func (t *translation) workload(name string, spec cluster.WorkloadSpec, from origins) Workload {
	w := Workload{Name: name, Spec: spec.WithDefaults(), Places: yamlfile.Places{}}
	problems, _ := errors.AsType[cluster.Problems](w.Spec.Validate())
	for _, p := range problems {
		path := from.of(p.Path)
		// A value that could not be translated has been reported already.
		if !slices.ContainsFunc(t.problems, func(o yamlfile.Problem) bool { return strings.HasPrefix(o.Path, path) }) {
			t.fail(path, "%s", p.Problem)
		}
	}
	for ours, theirs := range from {
		w.Places[ours], _ = t.places.Of(theirs)
	}
	return w
}

// memory returns the memory limit for an amount in MiB, where 0 means the default.
func (t *translation) memory(path string, mib, least int64) int64 {
	switch {
	case mib < 0 || mib > cluster.MaxMemoryMiB:
		t.fail(path, "must be from 0 to %d TiB", cluster.MaxMemoryMiB>>20)
	case mib == 0:
		mib = max(least, cluster.DefaultMemoryMiB)
		t.note(path, "not set, so memory is limited to %d MiB", mib)
	case mib < least:
		t.note(path, "raised to the minimum of %d MiB", least)
		mib = least
	}
	return mib
}

var (
	accents   = lazyregexp.New(`\p{Mn}`)
	notInName = lazyregexp.New(`[^a-z0-9-]+`)
)

// nameFrom converts text to a valid name, or to "" if it has no ASCII letter or digit.
func nameFrom(text string) string {
	const maxName = 63
	text = accents.ReplaceAllString(norm.NFD.String(strings.ToLower(text)), "")
	name := strings.Trim(notInName.ReplaceAllString(text, "-"), "-")
	return strings.TrimRight(name[:min(len(name), maxName)], "-")
}

var containerName = lazyregexp.New(`^[\pL\pN][\pL\pN_. -]*$`)

// InstanceName returns the name that a task of this name has here. It returns anything else, such
// as a pattern, unchanged.
func InstanceName(task string) string {
	if cluster.ValidName(task) || !containerName.MatchString(task) {
		return task
	}
	return cmp.Or(nameFrom(task), task)
}

// claim converts a name, and reports it if another entry has the same one.
func (t *translation) claim(path, written string) string {
	name := nameFrom(written)
	switch other, taken := t.names[name]; {
	case name == "":
		t.fail(path, "%q cannot be made into a name; use letters from a to z, digits and hyphens", written)
	case taken && other == written:
		t.fail(path, "%q is used twice; rename one of them", written)
	case taken:
		t.fail(path, "%q and %q both become the name %s; rename one of them", other, written, name)
	case name != written:
		t.note(path, "%q becomes the name %s", written, name)
	}
	t.names[name] = written
	return name
}
