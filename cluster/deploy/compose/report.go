package compose

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// maxProblems bounds the problems of a refusal.
const maxProblems = 100

// Problem is one reason why a project cannot be translated.
type Problem struct {
	Place string // FILE:LINE, or FILE; empty for a problem of the command line
	Key   string // such as services.web.ports; may be empty
	Text  string // the cause and the remedy
	// Missing names the file or folder that an upload lacks, if that is the cause.
	Missing string
}

func (p Problem) String() string {
	parts := slices.DeleteFunc([]string{p.Place, p.Key, p.Text}, func(part string) bool { return part == "" })
	return yamlfile.Clip(strings.Join(parts, ": "))
}

// Refusal lists the problems of a project by file and line. It is of class cluster.ErrInvalid.
type Refusal []Problem

func (r Refusal) Error() string {
	if len(r) == 1 {
		return r[0].String()
	}
	lines := []string{fmt.Sprintf("the Compose project has %d problems:", len(r))}
	if len(r) >= maxProblems {
		lines[0] = fmt.Sprintf("these are the first %d problems of the Compose project:", len(r))
	}
	for _, problem := range r {
		lines = append(lines, problem.String())
	}
	return strings.Join(lines, "\n")
}

// Is gives a Refusal the class cluster.ErrInvalid.
func (Refusal) Is(target error) bool { return target == cluster.ErrInvalid }

// place is a location in a file.
type place struct {
	file         string // as shown in messages
	line, column int    // 0 stands for the whole file
}

func (p place) String() string {
	if p.line == 0 {
		return p.file
	}
	return fmt.Sprintf("%s:%d", p.file, p.line)
}

func (p place) compare(o place) int {
	return cmp.Or(cmp.Compare(p.file, o.file), cmp.Compare(p.line, o.line), cmp.Compare(p.column, o.column))
}

// key is the path of a value in the merged project. An item of a list is named by what Compose
// merges it by, such as the target of a volume, because merging changes its index.
type key []string

func (k key) at(parts ...string) key { return slices.Concat(k, parts) }
func (k key) String() string         { return strings.Join(k, ".") }
func (k key) id() string             { return strings.Join(k, "\x00") }

// report records the location of each value, and collects problems and notes.
type report struct {
	machine machine.Machine
	upload  *machine.Upload // the same, or nil for the local machine
	record  *machine.Record
	texts   map[string]bool // the paths of the Compose files and env files
	// unstored has the paths of uploaded files in folders that are mounted as secrets.
	unstored map[string]bool

	workingDir string
	places     map[string]place  // by key.id; the last file that has a key counts
	bases      map[string]string // the service that each service extends
	// anchored has the text of each mounted path that was not written as a relative one.
	anchored  map[string]string
	absolutes map[string]bool // the mounted paths that are written with a leading slash
	relatives map[place]bool  // the mounts whose sources are not
	// A value that has a problem is not checked again.
	broken  map[place]bool
	dropped map[string]bool // by key.id

	problems []remark
	notes    []remark
}

// remark is a problem or a note.
type remark struct {
	place
	subject, text string
	missing       string
}

// fork returns a report whose further problems and notes do not reach this one.
func (r *report) fork() *report {
	fork := *r
	fork.problems, fork.notes = slices.Clone(r.problems), slices.Clone(r.notes)
	return &fork
}

// locate returns the place of a key, or of the innermost key above it that was written.
func (r *report) locate(k key) place {
	for ; len(k) > 0; k = k[:len(k)-1] {
		in := slices.Clone(k)
		for range maxDepth {
			if at, found := r.places[in.id()]; found {
				return at
			}
			if len(in) < 3 || in[0] != "services" || r.bases[in[1]] == "" {
				break
			}
			in[1] = r.bases[in[1]]
		}
	}
	return r.places[""]
}

// shown shortens a path for messages.
func (r *report) shown(path string) string {
	if relative, inside := machine.Below(r.workingDir, path); inside {
		return filepath.FromSlash(relative)
	}
	return path
}

func (r *report) full() bool { return len(r.problems) >= maxProblems }

func (r *report) refuse(k key, format string, args ...any) {
	r.refuseAt(r.locate(k), k, format, args...)
}

func (r *report) refuseAt(at place, k key, format string, args ...any) {
	if len(k) > 3 && k[0] == "services" && itemNames[k[2]] != nil && k[2] != "environment" {
		k = k[:3] // the line tells which item it is
	}
	problem := remark{at, strings.ReplaceAll(k.String(), hiddenPrefix, ""), fmt.Sprintf(format, args...), missingIn(args)}
	// An anchor or a base service repeats its problems.
	repeated := func(o remark) bool { return o.place == at && o.text == problem.text }
	if !r.full() && !r.broken[at] && !slices.ContainsFunc(r.problems, repeated) {
		r.problems = append(r.problems, problem)
	}
}

func (r *report) refusal() error {
	if len(r.problems) == 0 {
		return nil
	}
	sorting.SortStable(r.problems, func(a, b remark) int { return a.compare(b.place) })
	var refusal Refusal
	for _, p := range r.problems {
		refusal = append(refusal, Problem{Place: p.String(), Key: p.subject, Text: p.text, Missing: p.missing})
	}
	return refusal
}

// note adds a note about a subject. Notes with the same text become one line.
func (r *report) note(k key, subject, text string) { r.noteAt(r.locate(k), subject, text) }

func (r *report) noteAt(at place, subject, text string) {
	r.notes = append(r.notes, remark{place: at, subject: subject, text: text})
}

// noteLines returns a line for each text, with the first place that has it, and those places.
func (r *report) noteLines() (lines, places []string) {
	const maxSubjects = 12
	sorting.SortStable(r.notes, func(a, b remark) int { return cmp.Or(a.compare(b.place), cmp.Compare(a.subject, b.subject)) })
	subjects, seen := map[string][]string{}, map[remark]bool{}
	var firsts []remark
	for _, n := range r.notes {
		if subjects[n.text] == nil {
			firsts = append(firsts, n)
		}
		if n.place = (place{}); !seen[n] {
			seen[n], subjects[n.text] = true, append(subjects[n.text], n.subject)
		}
	}
	for _, n := range firsts {
		all := subjects[n.text]
		list := strings.Join(all[:min(len(all), maxSubjects)], ", ")
		if len(all) > maxSubjects {
			list += fmt.Sprintf(" and %d more", len(all)-maxSubjects)
		}
		lines = append(lines, Problem{Place: n.String(), Key: list, Text: n.text}.String())
		places = append(places, n.String())
	}
	return lines, places
}

// suggest proposes the nearest of some names, or else gives the remedy.
func suggest(name string, names []string, remedy string) string {
	if near := yamlfile.Nearest(name, names); len(near) > 0 {
		return "did you mean " + near[0] + "?"
	}
	return remedy
}
