package workload

import (
	"errors"

	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// parseYAML parses an expanded document; an empty one is nil.
func parseYAML(r rendered) (*yamlfile.Document, error) {
	documents, err := yamlfile.Parse(r.text)
	if err != nil {
		_, problems := r.problems(err)
		return nil, problems
	}
	switch len(documents) {
	case 0:
		return nil, nil
	case 1:
		return &documents[0], nil
	}
	return nil, Problems{{r.place(documents[1].Place()), "", "an extra YAML document begins here"}}
}

func (r rendered) place(at yamlfile.Place) Position { return r.at(at.Line, at.Column) }

// origins are the places of an expanded document's values in its file.
func (r rendered) origins(places yamlfile.Places) map[string]Position {
	origins := map[string]Position{}
	for path, at := range places {
		origins[path] = r.place(at)
	}
	return origins
}

// problems are those of an expanded document, with their places in its file. Those that files of
// the original format may have are apart from the others.
func (r rendered) problems(err error) (lenient, others Problems) {
	var found yamlfile.Problems
	if !errors.As(err, &found) && err != nil {
		return nil, Problems{{Position{File: r.file}, "", err.Error()}}
	}
	for _, p := range found {
		if p.Other > 0 {
			p.Other = r.at(p.Other, 1).Line
		}
		if p.Lenient {
			lenient.add(r.place(p.Place), p.Path, "%s", p.Message())
		} else {
			others.add(r.place(p.Place), p.Path, "%s", p.Message())
		}
	}
	return lenient, others
}
