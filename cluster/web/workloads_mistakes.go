package web

import (
	"errors"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// yamlName stands for the form's text in the parser's messages.
const yamlName = "workload"

// A mistake is a problem of a workload's YAML, with the line that has it.
type mistake struct {
	Line          int
	Text, Problem string
}

// located matches a message of package config that has a position.
var located = lazyregexp.New(`(?s)^` + yamlName + `: (?:invalid: )?line (\d+)(?:, column \d+)?: (.*)`)

// mistakesIn returns the problems of err that belong to lines of text, whether the parser or the
// API has found them.
func mistakesIn(text string, err error) (mistakes []mistake) {
	lines := strings.Split(text, "\n")
	add := func(line int, problem string) {
		line = min(max(line, 1), len(lines))
		mistakes = append(mistakes, mistake{line, yamlfile.Clip(lines[line-1]), yamlfile.Clip(problem)})
	}
	if problems, ok := errors.AsType[yamlfile.Problems](err); ok {
		for _, p := range problems[:min(len(problems), yamlfile.MaxProblems)] {
			add(p.Line, strings.TrimPrefix(p.Path+": "+p.Message(), ": "))
		}
	} else {
		for _, placed := range placedErrors(text, err) {
			if match := located.FindStringSubmatch(placed.Error()); match != nil {
				line, _ := strconv.Atoi(match[1])
				add(line, match[2])
			}
		}
	}
	sorting.SortStable(mistakes, func(a, b mistake) int { return a.Line - b.Line })
	return mistakes
}

// placedErrors adds positions to the fields that the API has refused.
func placedErrors(text string, err error) []error {
	var file config.Files
	refusal, remote := errors.AsType[*api.Problem](err)
	if !remote || file.Read(yamlName, strings.NewReader(text)) != nil {
		return []error{err}
	}
	if refusal.Kind == "workload" && errors.Is(err, cluster.ErrExists) {
		return []error{file.InWorkload(0, "name", err)}
	}
	return mapped(refusal.Errors, func(d api.ProblemDetail) error {
		return file.InWorkload(0, d.Path, cluster.FieldError{Path: d.Path, Problem: d.Problem})
	})
}
