package cli

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/agent/agenttest"
	"github.com/ciaocloud/ciao/internal/require"
)

// BenchmarkAgent compares the time until an agent's first request with that of the same program
// under `run --rm --copy`. The program is curl, because a real agent's own start would hide most of
// the difference.
func BenchmarkAgent(b *testing.B) {
	d := newAgentUser(b)
	mock, err := agenttest.NewServer(rand.Text(), nil)
	require.NoError(b, err)
	b.Cleanup(mock.Close)
	d.trustPEM(mock.CA)
	config, api := b.TempDir(), strings.TrimPrefix(mock.BaseURL, "https://")
	d.env = append(d.env, "XDG_CONFIG_HOME="+config, "API_KEY="+mock.Key)
	d.onHost(`mkdir -p "$0"; printf %s "$1" >"$0/curl.yaml"; git rm -q index.html; git commit -qm 'No server'
printf 'version: 1\ninherits: dev\npackages: [ripgrep, tmux]\n' >ccloudvm.yaml; git add .; git commit -qm Packages`,
		config+"/ccloudvm/agents", "command: [sh]\nprompt: [sh, -c, '{prompt}']\napis: [{keys: [API_KEY], host: '"+api+"'}]\n")
	request := `curl -sS -H "Authorization: Bearer $API_KEY" ` + strings.Replace(mock.BaseURL, "localhost", "10.0.2.2", 1) + "/v1/models"
	firstRequest := func(args ...string) float64 {
		before, begun := len(mock.Requests()), time.Now()
		d.must(args...)
		return mock.Requests()[before].Time.Sub(begun).Seconds()
	}
	round := func() (ours, its float64) {
		ours = firstRequest("agent", "curl", "--image", "build", "--", request)
		d.must("delete")
		return ours, firstRequest("run", "--rm", "--copy", "--image", "build", "--egress", "@debian,@mise,@npm,"+api, "--secret", "API_KEY="+api, "--", "sh", "-c", request)
	}
	round()
	took := map[string][]float64{}
	for b.Loop() {
		ours, its := round()
		took["agent-s"], took["run-s"], took["agent/run"] = append(took["agent-s"], ours), append(took["run-s"], its), append(took["agent/run"], ours/its)
	}
	report(b, took)
}
