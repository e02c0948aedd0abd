package state

import (
	"cmp"
	"strings"
	"time"
)

// Agent describes the coding agent of a VM that `ccloudvm agent` made.
type Agent struct {
	Name    string   `json:"name"`
	Package string   `json:"package,omitempty"` // on npm
	Keys    []string `json:"keys,omitempty"`    // the secrets that were bound for it

	// Dir and DirID identify the project's directory, which does not own the VM as it owns those of
	// `ccloudvm up`.
	Dir    string `json:"dir"`
	DirID  string `json:"dir_id"`
	Branch string `json:"branch"` // empty for a detached HEAD
	// Named is set if only its name selects the VM. Each branch has at most one VM without it.
	Named bool `json:"named,omitempty"`

	Started  time.Time `json:"started,omitzero"`
	Headless bool      `json:"headless,omitempty"` // it was started without a terminal
	// Unreported is set from the agent's start until the user has seen how it ended.
	Unreported bool `json:"unreported,omitempty"`
}

// Namesake returns the path after which [ChooseName] names the agent's VM.
func (a Agent) Namesake() string {
	return a.Dir + "-" + strings.ReplaceAll(cmp.Or(a.Branch, "detached"), "/", "-")
}

// Agent returns the instance's coding agent, or nil.
func (r *Record) Agent() *Agent {
	if r.Project == nil {
		return nil
	}
	return r.Project.Agent
}
