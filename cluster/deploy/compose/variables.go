package compose

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

func (r *reader) refuseExpansion(at place) {
	r.refuseAt(at, nil, "the variables expand to more than %d MiB; put large values into files", r.maxExpansion>>20)
}

// affordable accounts for the cost of substitution in a text: compose-go rescans the rest of a line
// after each variable.
func (r *reader) affordable(text string) bool {
	for line := range strings.Lines(text) {
		r.expansion += strings.Count(line, "${") * len(line)
	}
	if r.upload != nil { // other tenants wait meanwhile
		const perVariable = 64
		r.expansion += len(text) + perVariable*strings.Count(text, "$")
	}
	return r.expansion <= r.maxExpansion
}

// counted returns a lookup that yields empty values once the project has expanded too much.
func (r *reader) counted(lookups ...map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		r.referenced[name] = true
		for _, variables := range lookups {
			if value, set := variables[name]; set {
				if r.expansion += len(value); r.expansion > r.maxExpansion {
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
	for r.expansion <= r.maxExpansion && r.affordable(text) && !r.full() {
		unset, err := substituting(func() (err error) {
			lookUp := r.counted(standIns, env)
			result, err = template.Substitute(text, func(name string) (string, bool) {
				r.substituted[name] = true
				return lookUp(name)
			})
			return err
		})
		if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok && standIns[missing.Variable] == "" {
			r.missing(at, k, missing)
			standIns[missing.Variable] = "1"
			continue
		}
		switch {
		case r.expansion > r.maxExpansion:
			continue
		case err != nil:
			r.refuseAt(at, k, "has an incomplete ${…}; write ${NAME} or ${NAME:-default} for a variable, and $$ for a dollar sign")
		}
		if r.noteUnset(at, unset); err != nil || len(standIns) > 0 {
			r.broken[at] = true
		}
		return result
	}
	r.refuseExpansion(r.places[""])
	r.broken[at] = true
	return ""
}

func (r *reader) missing(at place, k key, err *template.MissingRequiredError) {
	reason := ""
	if err.Reason != "" {
		reason = " (" + err.Reason + ")"
	}
	r.refuseAt(at, k, "the variable %s is required%s; set it in %s", err.Variable, reason, r.whereToSet())
}

func (r *reader) noteUnset(at place, names []string) {
	for _, name := range names {
		r.noteAt(at, "$"+name, "not set, so an empty string is used; set variables in .env, or write $$ for a dollar sign")
	}
}

// defaultEnvFile returns the .env of a directory, if it has one.
func (r *reader) defaultEnvFile(dir string) []string {
	path := filepath.Join(dir, ".env")
	if _, deployed := r.options.stored[path]; deployed {
		return []string{path}
	} else if r.options.stored != nil {
		return nil
	}
	if info, err := r.machine.Stat(path); err != nil || info.IsDir() { // a directory is a Python virtualenv
		return nil
	}
	return []string{path}
}

// withEnvFiles adds the variables of files that env does not have.
func (r *reader) withEnvFiles(env types.Mapping, paths []string, from place) types.Mapping {
	added := types.Mapping{}
	for _, path := range paths {
		r.envFile(types.EnvFile{Path: path, Required: true}, from, added, env)
		r.envFiles[r.recordedAs[path]] = true
	}
	merged := env.Clone().Merge(added)
	for name, value := range added {
		if merged[name] == cluster.Withheld { // a new value in a file is meant to replace it
			merged[name] = value
		}
	}
	return merged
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
	if _, err := r.machine.Stat(file.Path); errors.Is(err, fs.ErrNotExist) && !bool(file.Required) {
		return
	}
	text, at, ok := r.text(file.Path, from)
	if path := r.recordedAs[file.Path]; ok && !r.envFiles[path] {
		r.envFiles[path] = false
	}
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
	unset, err := substituting(func() error {
		if !r.affordable(text) {
			return nil
		}
		return dotenv.ParseWithFormat(strings.NewReader(text+"\n"), "", into, r.counted(append(lookups, into)...), "")
	})
	r.noteUnset(at, unset)
	missing, required := errors.AsType[*template.MissingRequiredError](err)
	invalid, incomplete := errors.AsType[*template.InvalidTemplateError](err)
	switch {
	case r.expansion > r.maxExpansion:
		r.refuseExpansion(at)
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
