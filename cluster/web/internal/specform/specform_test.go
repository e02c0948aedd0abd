package specform

import (
	"errors"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/require"
)

func awkward() api.CreateWorkload {
	w := api.CreateWorkload{
		Name: "app", Kind: cluster.KindContainer, Image: "app:1", Command: []string{"serve"},
		Environment: map[string]string{
			"PLAIN": "a=b", "EMPTY": "", "SPACES": " a ", "HASH": "a #b", "QUOTED": `"a"`, "QUOTES": `it's "so" #1`, "DOLLAR": `${HOME}\n`,
			"LINES": "a\nB=c\n", "LINES_AND_QUOTES": "'a'\n\"b\"", "CRLF": "a\r\nb\r", "ESCAPE": "\x1b[0m", "Logging:Level": "debug", "export": "x",
		},
		Requirements: api.Requirements{VCPUs: 0.125, MemoryMiB: 1500, Pids: 7, Limits: api.Limits{VCPUs: 1.001, MemoryMiB: 4097}},
	}
	w.Secrets, w.SecretTargets = []string{"z", "a"}, map[string]string{"/x, y": "a", "/z": "a"}
	w.SecurityGroups = []string{"web", "app"}
	w.Health = &cluster.Health{Command: []string{"sh", "-c", "test 'a' = \"$B\"\r\n", ""}, Interval: cluster.Duration(1500 * time.Millisecond), NoRestart: true}
	return w
}

// sent returns the form of a workload as a browser sends it back, with some fields replaced.
func sent(w api.CreateWorkload, edits ...string) url.Values {
	fields := url.Values{offeredPrefix + secretsField: append([]string{"new"}, w.Secrets...), offeredPrefix + groupsField: w.SecurityGroups}
	for name, values := range Of(w) {
		for _, value := range values {
			fields.Add(name, lineBreaks.Replace(value))
		}
	}
	for i := 0; i < len(edits); i += 2 {
		fields.Set(edits[i], edits[i+1])
	}
	return fields
}

func TestOnlyEditedFieldsChange(t *testing.T) {
	file := sent(awkward()).Get(variablesField)
	for name, c := range map[string]struct {
		edits []string
		want  func(w *api.CreateWorkload)
	}{
		"nothing":       {nil, func(*api.CreateWorkload) {}},
		"a comment":     {[]string{variablesField, "# note\n" + file}, func(*api.CreateWorkload) {}},
		"image":         {[]string{"image", " app:2 "}, func(w *api.CreateWorkload) { w.Image = "app:2" }},
		"memory":        {[]string{"memory", "2GiB"}, func(w *api.CreateWorkload) { w.Requirements.MemoryMiB = 2048 }},
		"no limit":      {[]string{"limit-vcpus", ""}, func(w *api.CreateWorkload) { w.Requirements.Limits.VCPUs = 0 }},
		"new variable":  {[]string{variablesField, file + "export N='1' # one"}, func(w *api.CreateWorkload) { w.Environment["N"] = "1" }},
		"removed line":  {[]string{variablesField, strings.Replace(file, "PLAIN=a=b\n", "", 1)}, func(w *api.CreateWorkload) { delete(w.Environment, "PLAIN") }},
		"own field":     {[]string{"variable:Logging:Level", "info"}, func(w *api.CreateWorkload) { w.Environment["Logging:Level"] = "info" }},
		"removed field": {[]string{removedField, "CRLF"}, func(w *api.CreateWorkload) { delete(w.Environment, "CRLF") }},
		"retries":       {[]string{"health-retries", "5"}, func(w *api.CreateWorkload) { w.Health.Retries = 5 }},
		"unused field":  {[]string{"health-port", "80"}, func(*api.CreateWorkload) {}},
		"no check":      {[]string{"health", "none"}, func(w *api.CreateWorkload) { w.Health = nil }},
		"another check": {[]string{"health", "http", "health-port", "80"}, func(w *api.CreateWorkload) {
			w.Health.Command, w.Health.Port, w.Health.Path = nil, 80, "/"
		}},
		"check command": {[]string{"health-command", "ok 'a b'"}, func(w *api.CreateWorkload) { w.Health.Command = []string{"ok", "a b"} }},
		"fewer secrets": {[]string{secretsField, "z"}, func(w *api.CreateWorkload) { w.Secrets, w.SecretTargets = []string{"z"}, map[string]string{} }},
		"another group": {[]string{groupsField, "db"}, func(w *api.CreateWorkload) { w.SecurityGroups = []string{"db"} }},
		"secret as path": {[]string{"secret-path:z", "/key", "secret-variable:z", "F"}, func(w *api.CreateWorkload) {
			w.SecretTargets["/key"], w.Environment["F"] = "z", "/key"
		}},
	} {
		original, want := awkward(), awkward()
		got := original
		c.want(&want)
		if err := Apply(sent(original, c.edits...), &got); err != nil || !cmp.Equal(got, want) {
			t.Errorf("%s: %v\n%s", name, err, cmp.Diff(want, got))
		}
		if !cmp.Equal(original, awkward()) {
			t.Errorf("%s has written to the original", name)
		}
	}
}

func TestMistakesNameTheirField(t *testing.T) {
	for want, edits := range map[string][]string{
		`vCPUs: "NaN" is not`:                         {"vcpus", "NaN"},
		`memory: "lots" is not`:                       {"memory", "lots"},
		"variables: line 2: there is no =":            {variablesField, "A=1\nB"},
		"A is given twice, in lines 1 and 2":          {variablesField, "A=1\nA=2"},
		"port of the health check: is missing":        {"health", "port", "health-port", ""},
		"command of the health check: is too long, o": {"health-command", "a | b"},
		`interval: "5" is not a duration`:             {"health-interval", "5"},
	} {
		w := awkward()
		if err := Apply(sent(w, edits...), &w); !errors.Is(err, cluster.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %s", edits, err, want)
		}
	}
}

func TestRebaseKeepsBothEdits(t *testing.T) {
	base, theirs, want := awkward(), awkward(), awkward()
	for _, w := range []*api.CreateWorkload{&theirs, &want} {
		w.Image, w.Environment["THEIRS"], w.Environment["PLAIN"], w.Secrets = "app:2", "1", "theirs", append(w.Secrets, "new")
		delete(w.Environment, "CRLF")
	}
	theirs.SecurityGroups, want.SecurityGroups = []string{"web", "app", "db"}, []string{"app", "db"}
	file := strings.Replace(sent(base).Get(variablesField), "PLAIN=a=b", "PLAIN=mine", 1)
	want.Requirements.MemoryMiB, want.Environment["PLAIN"], want.Environment["Logging:Level"] = 64, "mine", "info"
	merged := Rebase(sent(base, "memory", "64", groupsField, "app", variablesField, file, "variable:Logging:Level", "info"), base, theirs)
	got := theirs
	require.NoError(t, Apply(merged, &got))
	if !cmp.Equal(got, want) {
		t.Error(cmp.Diff(want, got))
	}
	if got := Rebase(sent(base, variablesField, "a mistake"), base, theirs).Get(variablesField); got != "a mistake" {
		t.Errorf("variables with a mistake became %q", got)
	}
}
