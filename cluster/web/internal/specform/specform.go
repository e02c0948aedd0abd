// Package specform converts between a workload and the form fields for its image, variables,
// secrets, security groups, resources and health check (templates/web/parts/fields.html).
//
// A field that is absent, or still has the text that [Of] gave it, leaves the workload alone. So
// a form need not show every field, and a value that a browser cannot send back unchanged, such
// as one with a carriage return, survives until the user edits it.
package specform

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Of returns the fields that show a workload.
func Of(w api.CreateWorkload) url.Values {
	fields := url.Values{
		"image":        {w.Image},
		"vcpus":        {cpuText(w.Requirements.VCPUs)},
		"memory":       {numberText(w.Requirements.MemoryMiB)},
		"limit-vcpus":  {cpuText(w.Requirements.Limits.VCPUs)},
		"limit-memory": {numberText(w.Requirements.Limits.MemoryMiB)},
		groupsField:    w.SecurityGroups,
	}
	showVariables(fields, w.Environment)
	showSecrets(fields, w.Options)
	showHealth(fields, w.Health)
	return fields
}

// Apply changes a workload as the submitted fields say. It replaces maps and slices, and never
// writes to them. With an error, which is of class cluster.ErrInvalid, the correct fields have been
// applied. The API validates the result.
func Apply(fields url.Values, w *api.CreateWorkload) error {
	r := &reader{typed: fields, shown: Of(*w)}
	read(r, "image", "image", &w.Image, verbatim)
	read(r, "vcpus", "vCPUs", &w.Requirements.VCPUs, parseCPU)
	read(r, "memory", "memory", &w.Requirements.MemoryMiB, parseMiB)
	read(r, "limit-vcpus", "vCPU limit", &w.Requirements.Limits.VCPUs, parseCPU)
	read(r, "limit-memory", "memory limit", &w.Requirements.Limits.MemoryMiB, parseMiB)
	r.variables(w)
	r.secrets(w)
	r.securityGroups(w)
	r.health(w)
	return r.problems.Err()
}

// Rebase returns the fields of a form that was opened for base, as if it were opened for theirs.
// It keeps what the user has changed, and takes the rest from theirs, variable by variable.
func Rebase(fields url.Values, base, theirs api.CreateWorkload) url.Values {
	r := &reader{typed: fields, shown: Of(base)}
	mine := base
	if r.variables(&mine); len(r.problems) == 0 {
		theirs.Environment = mergeVariables(base.Environment, mine.Environment, theirs.Environment)
	}
	merged := Of(theirs)
	for name := range fields {
		if r.edited(name) && (!isVariableField(name) || len(r.problems) > 0) { // mistakes stay as they were typed
			merged[name] = fields[name]
		}
	}
	r.secrets(&mine)
	merged[secretsField] = mergeNames(base.Secrets, mine.Secrets, theirs.Secrets)
	r.securityGroups(&mine)
	merged[groupsField] = mergeNames(base.SecurityGroups, mine.SecurityGroups, theirs.SecurityGroups)
	return merged
}

// reader compares the submitted fields with those that were shown.
type reader struct {
	typed, shown url.Values
	problems     cluster.Problems
}

var lineBreaks = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// edited reports whether a field was submitted with another text than was shown. Browsers normalize
// line breaks.
func (r *reader) edited(name string) bool {
	return r.typed.Has(name) && lineBreaks.Replace(r.typed.Get(name)) != lineBreaks.Replace(r.shown.Get(name))
}

// read parses a field if it was edited. An empty one gives the zero value.
func read[T any](r *reader, name, label string, into *T, parse func(string) (T, error)) {
	if !r.edited(name) {
		return
	}
	var value T
	if text := strings.TrimSpace(r.typed.Get(name)); text != "" {
		var err error
		if value, err = parse(text); err != nil {
			r.problems.Add(label, "%s", err)
			return
		}
	}
	*into = value
}

func verbatim(text string) (string, error) { return text, nil }

func parseMiB(text string) (int64, error) { return terminal.MiB(text, "MiB") }

func parseCPU(text string) (float64, error) {
	vcpus, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(vcpus) || math.IsInf(vcpus, 0) || vcpus <= 0 {
		return 0, fmt.Errorf("%.40q is not a positive number such as 0.5", text)
	}
	return vcpus, nil
}

func parseNumber(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%.40q is not a positive whole number", text)
	}
	return n, nil
}

func cpuText(vcpus float64) string {
	if vcpus == 0 {
		return ""
	}
	return strconv.FormatFloat(vcpus, 'f', -1, 64)
}

func numberText[T int | int64](n T) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatInt(int64(n), 10)
}

// Form is the data of the templates.
type Form struct {
	Kind cluster.Kind
	// Secrets and SecurityGroups are the names of those that the form offers.
	Secrets, SecurityGroups []string
	// Separate are the names of the variables that have fields of their own.
	Separate []string

	fields url.Values
}

// New returns the form for a workload, with the submitted fields in place of its own. secrets and
// groups are the names of the tenant's secrets and security groups.
func New(w api.CreateWorkload, submitted url.Values, secrets, groups []string) Form {
	union := func(a, b []string) []string { return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b)))) }
	f := Form{Kind: w.Kind, fields: Of(w), Secrets: union(secrets, w.Secrets), SecurityGroups: union(groups, w.SecurityGroups)}
	for _, field := range []string{secretsField, groupsField} {
		if submitted.Has(offeredPrefix + field) { // a browser leaves out a list of checkboxes without a tick
			delete(f.fields, field)
		}
	}
	maps.Copy(f.fields, submitted)
	for _, field := range slices.Sorted(maps.Keys(f.fields)) {
		if name, own := strings.CutPrefix(field, valuePrefix); own {
			f.Separate = append(f.Separate, name)
		}
	}
	return f
}

// Value returns the text of a field.
func (f Form) Value(name string) string { return f.fields.Get(name) }

// Ticked reports whether a checkbox with that name and value is ticked.
func (f Form) Ticked(name, value string) bool { return slices.Contains(f.fields[name], value) }

// Rows returns a height for a text area that fits its text.
func (f Form) Rows(name string, least int) int {
	return min(max(strings.Count(f.Value(name), "\n")+1, least), 20)
}
