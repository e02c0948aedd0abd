package compose

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// maxExpansion bounds the bytes that substitution scans and produces for a project. Variables that
// refer to each other can double at each line.
const maxExpansion = 16 << 20

const tooMuchExpansion = "the variables expand to more than 16 MiB; put large values into files"

// affordable accounts for the cost of substitution in a text: compose-go rescans the rest of a line
// after each variable.
func (r *reader) affordable(text string) bool {
	for line := range strings.Lines(text) {
		r.expansion += strings.Count(line, "${") * len(line)
	}
	return r.expansion <= maxExpansion
}

// counted returns a lookup that yields empty values once the project has expanded too much.
func (r *reader) counted(lookups ...map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		for _, variables := range lookups {
			if value, set := variables[name]; set {
				if r.expansion += len(value); r.expansion > maxExpansion {
					return "", true
				}
				return value, true
			}
		}
		return "", false
	}
}

// substitute replaces the variables of a value. It reports every required variable that is missing,
// and then returns a placeholder, so that the rest of the project can be checked.
func (r *reader) substitute(text string, env types.Mapping, at place, k key) (result string) {
	if !strings.Contains(text, "$") {
		return text
	}
	standIns := map[string]string{}
	for r.expansion <= maxExpansion && r.affordable(text) && !r.full() {
		warned, err := library(func() (err error) {
			result, err = template.Substitute(text, r.counted(standIns, env))
			return err
		})
		if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok && standIns[missing.Variable] == "" {
			r.missing(at, k, missing)
			standIns[missing.Variable] = "1"
			continue
		}
		switch {
		case r.expansion > maxExpansion:
			continue
		case err != nil:
			r.refuseAt(at, k, "has an incomplete ${…}; write ${NAME} or ${NAME:-default} for a variable, and $$ for a dollar sign")
		}
		if r.unset(at, warned); err != nil || len(standIns) > 0 {
			r.broken[at] = true
		}
		return result
	}
	r.refuseAt(r.places[""], nil, tooMuchExpansion)
	r.broken[at] = true
	return ""
}

func (r *reader) missing(at place, k key, err *template.MissingRequiredError) {
	reason := ""
	if err.Reason != "" {
		reason = " (" + err.Reason + ")"
	}
	r.refuseAt(at, k, "the variable %s is required%s; set it in .env or in the environment", err.Variable, reason)
}

var unsetWarning = lazyregexp.New(`^The "(.*)" variable is not set`)

// unset turns compose-go's warnings about unset variables into notes. Its other warnings are about
// obsolete syntax.
func (r *reader) unset(at place, warned []string) {
	for _, warning := range warned {
		if found := unsetWarning.FindStringSubmatch(warning); found != nil {
			r.noteAt(at, "$"+found[1], "not set, so an empty string is used; set variables in .env, or write $$ for a dollar sign")
		}
	}
}

// defaultEnvFile returns the .env of a directory, if it has one.
func defaultEnvFile(dir string) []string {
	path := filepath.Join(dir, ".env")
	if info, err := os.Stat(path); err != nil || info.IsDir() { // a directory is a Python virtualenv
		return nil
	}
	return []string{path}
}

// withEnvFiles adds the variables of files that env does not have.
func (r *reader) withEnvFiles(env types.Mapping, paths []string, from place) types.Mapping {
	added := types.Mapping{}
	for _, path := range paths {
		r.envFile(types.EnvFile{Path: path, Required: true}, from, added, env)
	}
	return env.Clone().Merge(added)
}

// resolveEnvironment merges a service's env files into its environment.
func (r *reader) resolveEnvironment(s *types.ServiceConfig, env types.Mapping) {
	own := s.Environment.Resolve(env.Resolve)
	merged := own.ToMapping()
	for _, file := range s.EnvFiles {
		r.envFile(file, r.locate(key{"services", s.Name, "env_file", filepath.Base(file.Path)}), merged, env, own.ToMapping())
	}
	s.Environment = merged.ToMappingWithEquals().OverrideBy(own)
}

var dotenvError = lazyregexp.New(`line ([0-9]+): (unterminated)?`)

// envFile adds the variables of a file to into. They can refer to those of lookups, and then to
// those of into. Messages never quote the file, because it holds passwords.
func (r *reader) envFile(file types.EnvFile, from place, into map[string]string, lookups ...map[string]string) {
	if _, err := os.Stat(file.Path); errors.Is(err, fs.ErrNotExist) && !bool(file.Required) {
		return
	}
	text, at, ok := r.text(file.Path, from)
	switch {
	case !ok:
		return
	case file.Format == "raw":
		rawEnvFile(text, into, r.counted(lookups...))
		return
	case file.Format != "":
		r.refuseAt(from, nil, "%.40q is not a format of env files; use raw, or remove format", file.Format)
		return
	}
	warned, err := library(func() error {
		if !r.affordable(text) {
			return nil
		}
		return dotenv.ParseWithFormat(strings.NewReader(text+"\n"), "", into, r.counted(append(lookups, into)...), "")
	})
	r.unset(at, warned)
	missing, required := errors.AsType[*template.MissingRequiredError](err)
	invalid, incomplete := errors.AsType[*template.InvalidTemplateError](err)
	switch {
	case r.expansion > maxExpansion:
		r.refuseAt(at, nil, tooMuchExpansion)
	case required:
		r.missing(lineOf(at, text, "${"+missing.Variable), nil, missing)
	case incomplete:
		r.refuseAt(lineOf(at, text, invalid.Template), nil, "has an incomplete ${…}; put the value in single quotes, or write $$ for a dollar sign")
	case err != nil:
		problem := "is not NAME=VALUE; correct the line, or begin it with #"
		if found := dotenvError.FindStringSubmatch(err.Error()); found != nil {
			if at.line, _ = strconv.Atoi(found[1]); found[2] != "" {
				_, value, _ := strings.Cut(err.Error(), "unterminated quoted value ")
				at.line = 1 + strings.Count(text[:max(0, strings.LastIndex(text, value))], "\n")
				problem = "a quote is not closed; close it, or put the value in the other kind of quotes"
			}
		}
		r.refuseAt(at, nil, "%s", problem)
	}
}

// rawEnvFile reads lines as docker run --env-file does: without quotes or substitution.
func rawEnvFile(text string, into map[string]string, lookup func(string) (string, bool)) {
	for line := range strings.SplitSeq(text, "\n") {
		name, value, set := strings.Cut(strings.TrimLeft(line, " \t"), "=")
		if !set {
			value, set = lookup(name)
		}
		if set && !strings.HasPrefix(name, "#") {
			into[name] = value
		}
	}
}

// lineOf returns the location of the first line that contains a substring.
func lineOf(at place, text, part string) place {
	if before, _, found := strings.Cut(text, part); found {
		at.line = 1 + strings.Count(before, "\n")
	}
	return at
}
