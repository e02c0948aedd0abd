package specform

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
)

// Variables are the lines of an env file. One that this syntax cannot express has its own field.
const (
	variablesField = "environment"
	valuePrefix    = "variable:"
	removedField   = "remove-variable"
)

func isVariableField(name string) bool {
	return name == variablesField || name == removedField || strings.HasPrefix(name, valuePrefix)
}

func showVariables(fields url.Values, variables map[string]string) {
	var file strings.Builder
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if line, ok := assignment(name, variables[name]); ok {
			file.WriteString(line + "\n")
		} else {
			fields.Set(valuePrefix+name, variables[name])
		}
	}
	fields.Set(variablesField, file.String())
}

// assignment returns the line of an env file that sets a variable, if there is one.
func assignment(name, value string) (line string, ok bool) {
	for _, quote := range []string{"", `"`, "'"} {
		line = name + "=" + quote + value + quote
		parsed, err := config.ParseEnvFile("", []byte(lineBreaks.Replace(line)))
		if err == nil && len(parsed) == 1 && parsed[0].Name == name && parsed[0].Value == value {
			return line, true
		}
	}
	return "", false
}

func (r *reader) variables(w *api.CreateWorkload) {
	next := map[string]string{}
	for name, value := range w.Environment {
		switch field := valuePrefix + name; {
		case !r.shown.Has(field) && r.edited(variablesField), slices.Contains(r.typed[removedField], name):
		case r.edited(field):
			next[name] = r.typed.Get(field)
		default:
			next[name] = value
		}
	}
	for field := range r.typed { // after Rebase, a form may have more than the workload
		name, own := strings.CutPrefix(field, valuePrefix)
		if own && !r.shown.Has(field) && !slices.Contains(r.typed[removedField], name) {
			next[name] = r.typed.Get(field)
		}
	}
	if r.edited(variablesField) && !r.readFile(next) {
		return
	}
	if !maps.Equal(next, w.Environment) {
		w.Environment = next
	}
}

// readFile adds the variables of the text area, and reports whether it has no mistake.
func (r *reader) readFile(into map[string]string) bool {
	parsed, err := config.ParseEnvFile("variables", []byte(r.typed.Get(variablesField)))
	if err != nil {
		r.problems.Add("variables", "%s", strings.TrimPrefix(err.Error(), "variables: "+cluster.ErrInvalid.Error()+": "))
		return false
	}
	lines := map[string]int{}
	for _, v := range parsed {
		if first, twice := lines[v.Name]; twice {
			r.problems.Add("variables", "%s is given twice, in lines %d and %d; remove one", v.Name, first, v.Line)
			return false
		}
		into[v.Name], lines[v.Name] = v.Value, v.Line
	}
	return true
}

// mergeVariables applies the changes from base to mine to a copy of theirs.
func mergeVariables(base, mine, theirs map[string]string) map[string]string {
	merged := map[string]string{}
	maps.Copy(merged, theirs)
	for name := range base {
		if _, kept := mine[name]; !kept {
			delete(merged, name)
		}
	}
	for name, value := range mine {
		if old, had := base[name]; !had || old != value {
			merged[name] = value
		}
	}
	return merged
}
