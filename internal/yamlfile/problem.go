package yamlfile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/sorting"
)

// Place is where something was written; both are counted from 1.
type Place struct{ Line, Column int }

func (p Place) String() string { return fmt.Sprintf("line %d, column %d", p.Line, p.Column) }

func placeOf(n *yaml.Node) Place { return Place{n.Line, n.Column} }

// Places are those of a document's values, by their paths, such as ports[0].port.
type Places map[string]Place

// Of is the place of a value, or of the innermost thing around it that was written.
func (p Places) Of(path string) (Place, bool) {
	for {
		if at, found := p[path]; found {
			return at, true
		}
		if path == "" {
			return Place{}, false
		}
		path = path[:max(strings.LastIndexAny(path, ".["), 0)]
	}
}

// Problem is one thing that is wrong with a document.
type Problem struct {
	Place
	Path  string // of the value, such as ports[0].port; empty for the document itself
	Text  string // what is wrong, and what would be right
	Other int    // another line, which the only %d of Text stands for; 0 is none

	// Lenient is about a key that nobody knows or that is given twice. Older forms of files may
	// have those: the key is passed over, and the last of several counts.
	Lenient bool
}

// Message is the text with the other line in it.
func (p Problem) Message() string {
	if p.Other > 0 {
		return fmt.Sprintf(p.Text, p.Other)
	}
	return p.Text
}

func (p Problem) String() string {
	if p.Path == "" {
		return p.Place.String() + ": " + Clip(p.Message())
	}
	return p.Place.String() + ": " + Clip(p.Path+": "+p.Message())
}

// maxMessage bounds the text of one problem, in bytes.
const maxMessage = 1000

// Clip removes the middle of a message that quotes a huge key or value. The remedy at its end
// stays.
func Clip(message string) string {
	if len(message) <= maxMessage {
		return message
	}
	return strings.ToValidUTF8(message[:maxMessage/2]+"…"+message[len(message)-maxMessage/2:], "")
}

// MaxProblems is how many problems of a file are reported. Readers stop at the next one.
const MaxProblems = 20

// List joins the first MaxProblems messages, and says so if there are more.
func List(messages []string) string {
	if len(messages) <= MaxProblems {
		return strings.Join(messages, "; ")
	}
	return fmt.Sprintf("%s; stopped after %d problems, and there are more", strings.Join(messages[:MaxProblems], "; "), MaxProblems)
}

// Problems is what is wrong with a document, in the order of its lines.
type Problems []Problem

func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, problem := range p {
		lines[i] = problem.String()
	}
	return List(lines)
}

// report collects the problems of a document. Lenient ones are counted separately, because a caller
// may accept them and then needs all the rest.
type report struct {
	problems        Problems
	strict, lenient int
}

// stopped says that there are too many problems to go on.
func (r *report) stopped() bool { return r.strict > MaxProblems }

func (r *report) add(at Place, path, format string, args ...any) {
	if !r.stopped() && r.record(Problem{Place: at, Path: path, Text: fmt.Sprintf(format, args...)}) {
		r.strict++
	}
}

// addLenient calls describe only while there is room, because suggestions are costly.
func (r *report) addLenient(describe func() Problem) {
	if r.lenient > MaxProblems {
		return
	}
	problem := describe()
	if problem.Lenient = true; r.record(problem) {
		r.lenient++
	}
}

// record leaves out the problems that an alias repeats.
func (r *report) record(p Problem) bool {
	p.Path, p.Text = Clip(p.Path), Clip(p.Text)
	if slices.ContainsFunc(r.problems, func(o Problem) bool { return o.Place == p.Place && o.Text == p.Text }) {
		return false
	}
	r.problems = append(r.problems, p)
	return true
}

// err returns the problems in the order of their lines, or nil.
func (r *report) err() error {
	if len(r.problems) == 0 {
		return nil
	}
	sorting.SortStable(r.problems, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
	})
	return r.problems
}
