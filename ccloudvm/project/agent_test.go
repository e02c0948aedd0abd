package project

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

// upAgent checks a branch out, and returns the error of UpAgent for it.
func (f *fixture) upAgent(branch string, ask func([]string) error, flags state.Overrides) error {
	require.NoError(f, exec.Command("sh", "-ec", `cd "$0"; git init -q; git symbolic-ref HEAD "refs/heads/$1"`, f.m.Caller.WorkDir, branch).Run())
	_, err := f.project().UpAgent(f.Context(), AgentRequest{Agent: state.Agent{Name: "mine", Branch: branch}, Hosts: []string{"api.test"}}, Options{
		Request: state.CreateRequest{Accelerator: "tcg", Overrides: flags}, Ask: ask, Say: f.Logf,
		Show: func(work func(instance.Report) (ccloudvm.Instance, error)) error { _, err := work(nil); return err },
	})
	return err
}

func TestEachBranchHasItsAgentsSandbox(t *testing.T) {
	require.QEMU(t)
	f := newFixture(t, `tools: {go: "1"}`+"\n"+`vm: {egress: ["@ruby", "localhost:22"]}`)
	f.m.Caller.Getenv = func(name string) string {
		return map[string]string{"GOPROXY": "https://go.corp.test,direct", "NPM_CONFIG_REGISTRY": "http://localhost:4873/"}[name]
	}
	has := func(name, want string) {
		t.Helper()
		r, err := f.m.Record(name)
		require.NoError(t, err)
		if got := fmt.Sprint(r.Spec.VM.Egress, " ", r.Spec.VM.Mounts, " ", r.Copy != nil, " ", r.Version); got != want+" [] true 10" {
			t.Errorf("%s has %s, want %s", name, got, want)
		}
	}
	f.says(f.upAgent("main", deny, state.Overrides{}), `asked to add "localhost:22" to the egress allow-list`)
	f.says(f.upAgent("main", allow, state.Overrides{}), "continue with `ccloudvm agent my-app-main`")
	const found = "@debian,@mise,@npm,@github,@go,go.corp.test,localhost:4873,@ruby,localhost:22,api.test"
	has("my-app-main", found)
	f.says(f.upAgent("main", deny, state.Overrides{Allow: []string{"more.test"}}), launched)
	has("my-app-main", found+",more.test")
	f.says(f.upAgent("fix/login", deny, state.Overrides{}), launched)
	has("my-app-fix-login", found)
	f.says(f.upAgent("own", deny, state.Overrides{Egress: ccloudvm.Egress{"none"}}), launched)
	has("my-app-own", "api.test")
	f.resolves("my app", "", "my-app-own")

	// The project's own VM gets neither a copy nor an agent's list.
	f.edit("")
	f.says(f.up(deny), launched)
	if r := f.record(); r.Copy != nil || r.Spec.VM.Egress.Restricted() {
		t.Errorf("up has made %+v", r)
	}
}
