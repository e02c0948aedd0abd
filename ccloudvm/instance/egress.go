package instance

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// sandboxVariables direct the programs that ignore the usual variables to a sandbox's proxy.
func sandboxVariables() map[string]string {
	java := fmt.Sprintf("-Dhttp.proxyHost=%s -Dhttp.proxyPort=%d -Dhttps.proxyHost=%[1]s -Dhttps.proxyPort=%[2]d", egress.Address.Addr(), egress.Address.Port())
	return map[string]string{"NODE_USE_ENV_PROXY": "1", "JAVA_TOOL_OPTIONS": java + " -Daether.connector.http.useSystemProperties=true"}
}

// A Sandbox is the allow-list of a project. It outlives the project's VMs, so that a guest cannot
// lift the restriction for a later VM by editing the project file.
type Sandbox struct {
	Dir    string          `json:"dir"`
	DirID  string          `json:"dir_id"`
	List   ccloudvm.Egress `json:"list"`
	InFile ccloudvm.Egress `json:"in_file"` // what the project file last said
	// Copy means that its last VM had a copy instead of a mount.
	Copy bool `json:"copy,omitempty"`
}

func sandboxes(l state.Layout) string { return filepath.Join(l.State, "sandboxes") }

func sandboxFile(l state.Layout, s Sandbox) string {
	return filepath.Join(sandboxes(l), fmt.Sprintf("%.8x.json", sha256.Sum256([]byte(s.DirID))))
}

// SaveSandbox stores a project's allow-list.
func (m *Manager) SaveSandbox(s Sandbox) error {
	path := sandboxFile(m.Layout, s)
	if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), state.WriteJSON(path, s)); err != nil {
		return ccloudvm.HostError("cannot save the project's egress allow-list", err)
	}
	return nil
}

// Sandboxes returns the allow-lists of all projects.
func (m *Manager) Sandboxes() ([]Sandbox, error) {
	names, _ := fs.Glob(os.DirFS(sandboxes(m.Layout)), "*.json") // the pattern is valid
	all := make([]Sandbox, len(names))
	for i, name := range names {
		path := filepath.Join(sandboxes(m.Layout), name)
		if err := state.ReadJSON(path, &all[i]); err != nil {
			return nil, ccloudvm.HostError("cannot read a project's egress allow-list; repair or delete "+path, err)
		}
	}
	return all, nil
}

// saveEdited saves a record after overrides. For a project's VM, --egress sets the project's list.
func (m *Manager) saveEdited(r *state.Record, o state.Overrides) error {
	if p := r.Project; p != nil && p.Dir != "" && len(o.Egress)+len(o.Allow) > 0 {
		s := Sandbox{Dir: p.Dir, DirID: p.DirID}
		_ = state.ReadJSON(sandboxFile(m.Layout, s), &s) // without one, the project file has no list
		s.List = r.Spec.VM.Egress
		if err := m.SaveSandbox(s); err != nil {
			return err
		}
	}
	return m.Layout.Save(r)
}
