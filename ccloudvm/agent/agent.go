// Package agent describes coding agents: how to install and start one in a guest, which keys and
// hosts it needs, and which of the user's files it gets.
//
// Each agent is a YAML file, and the code has no knowledge of any particular agent. The built-in
// files are embedded, and a user's file of the same name replaces one.
package agent

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// An Agent is a checked agent file.
type Agent struct {
	Name    string // of the file, without .yaml
	Title   string // for messages, such as "Claude Code"
	Package string // an npm package spec, or "" if the guest already has the program

	spec spec
}

// spec is the content of an agent file.
type spec struct {
	Title    string                  `yaml:"title"`
	Package  string                  `yaml:"package"`
	Command  []string                `yaml:"command" single:"true"`
	Prompt   []string                `yaml:"prompt" single:"true"`
	APIs     []api                   `yaml:"apis" like:"{keys: [API_KEY], host: api.example.com}"`
	Hosts    []string                `yaml:"hosts" single:"true"`
	Env      map[string]string       `yaml:"env"`
	Copy     []string                `yaml:"copy" single:"true"`
	Settings map[string]settingsFile `yaml:"settings"`
	Prepare  string                  `yaml:"prepare"`
}

// promptField stands for the prompt in the words of spec.Prompt.
const promptField = "{prompt}"

var flagWord = lazyregexp.New(`^--?[A-Za-z][\w-]*(=|$)`)

// Command returns the command line for the words that the user wrote after "--". Without words,
// the agent is interactive. Words before a second "--" are flags for the prompt that follows it.
// Otherwise the words are arguments for the interactive command if one is a flag, or else a prompt.
func (a *Agent) Command(words []string) (argv []string, isPrompt bool) {
	var flags []string
	if at := slices.Index(words, "--"); at >= 0 {
		flags, words = words[:at], words[at+1:]
	} else if len(words) == 0 || slices.ContainsFunc(words, flagWord.MatchString) {
		return slices.Concat(a.spec.Command, words), false
	}
	for _, word := range a.spec.Prompt {
		if word == "--" || strings.Contains(word, promptField) {
			argv, flags = append(argv, flags...), nil
		}
		argv = append(argv, strings.ReplaceAll(word, promptField, strings.Join(words, " ")))
	}
	return argv, true
}

// Prepare returns a POSIX sh script, or "". The script must run in the guest before each start: in
// the agent's shell, in the project's directory, after [Agent.Files] are written, and with
// [Access.Env] and the keys' placeholders in the environment.
func (a *Agent) Prepare() string { return a.spec.Prepare }
