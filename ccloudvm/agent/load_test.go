package agent

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/internal/require"
)

const minimal = "command: mine\nprompt: [mine, \"{prompt}\"]\n"

// directory returns a new directory with the files.
func directory(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return dir
}

func load(t *testing.T, name string) *Agent {
	a, err := Load(t.TempDir(), name)
	require.NoError(t, err)
	return a
}

func TestUserAddsAndReplacesAgents(t *testing.T) {
	dir := directory(t, map[string]string{"mine.yaml": minimal, "claude.yaml": minimal, "old.yml": minimal, "notes.txt": ""})
	if got := strings.Join(Names(dir), " "); got != "claude codex gemini mine opencode" {
		t.Errorf("Names = %s", got)
	}
	for _, name := range []string{"mine", "claude"} {
		a, err := Load(dir, name)
		require.NoError(t, err)
		if access, err := a.Access(nil, nil); a.Title != name || a.Package != "" || a.Prepare() != "" || err != nil || access.Keys != nil {
			t.Errorf("%s is %+v, with %+v and %v", name, a, access, err)
		}
	}
	for _, name := range []string{"cloud", "", "../" + filepath.Base(dir) + "/mine"} {
		if _, err := Load(dir, name); !errors.Is(err, ccloudvm.ErrNotFound) || !strings.Contains(err.Error(), "gemini, mine, opencode") {
			t.Errorf("Load(%q): %v", name, err)
		}
	}
	if _, err := Load(dir, "old"); err == nil || !strings.Contains(err.Error(), "rename it to old.yaml") {
		t.Errorf("a .yml file: %v", err)
	}
}

func TestInvalidFiles(t *testing.T) {
	for text, want := range map[string]string{
		"":                                "the file is empty",
		minimal + "---\n" + minimal:       "remove the ---",
		"command: mine":                   "the command is missing",
		"command: mine --yes":             "no shell splits",
		"command: a\nprompt: [a, -p]":     "no argument takes the prompt",
		minimal + "hots: a.test":          "hosts",
		minimal + "package: --global":     "is not an npm package",
		minimal + "hosts: any":            "is not a host",
		minimal + "hosts: https://a.test": "is not a host",
		minimal + "env: {A-B: c}":         "not the name of a variable",
		minimal + "copy: ../other":        "not relative to the home directory",
		minimal + "copy: ~/.mine":         "not relative to the home directory",
		minimal + "apis: [{keys: A}]":     "needs keys and a host",

		minimal + "apis: [{keys: sk-123, host: a.test}]":         "not the name of a variable",
		minimal + "apis: [{keys: [A, A], host: a.test}]":         "listed twice",
		minimal + "apis: [{keys: A, host: '*.a.test'}]":          "not a single host",
		minimal + "apis: [{keys: A, host: a.test}]\nenv: {A: b}": "holds no keys",
		minimal + "settings: {a.ini: {keep: b}}":                 "the format is unknown",
		minimal + "settings: {a.json: {set: '{'}}":               "not valid JSON",
		minimal + "settings: {a.json: {set: {b: c}}}":            "written as a block",
	} {
		dir := directory(t, map[string]string{"mine.yaml": text})
		_, err := Load(dir, "mine")
		if !errors.Is(err, ccloudvm.ErrInvalid) || !strings.HasPrefix(err.Error(), dir+"/mine.yaml: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestCommand(t *testing.T) {
	a := &Agent{spec: spec{Command: []string{"a", "-y"}, Prompt: []string{"a", "-p={prompt}"}}}
	for _, test := range []struct {
		words, want []string
		isPrompt    bool
	}{
		{nil, []string{"a", "-y"}, false},
		{[]string{"--model", "b"}, []string{"a", "-y", "--model", "b"}, false},
		{[]string{"resume", "--last"}, []string{"a", "-y", "resume", "--last"}, false},
		{[]string{"--model", "b", "--", "Fix"}, []string{"a", "--model", "b", "-p=Fix"}, true},
		{[]string{"- one\n- two"}, []string{"a", "-p=- one\n- two"}, true},
		{[]string{"Fix", "-x in {prompt}"}, []string{"a", "-p=Fix -x in {prompt}"}, true},
	} {
		if got, isPrompt := a.Command(test.words); !slices.Equal(got, test.want) || isPrompt != test.isPrompt {
			t.Errorf("Command(%q) = %q, %t", test.words, got, isPrompt)
		}
	}
}
