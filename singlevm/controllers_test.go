package singlevm

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/yamlfile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// TestSetupFollowsTheControllers gives node 2 the files of a promotion, and takes node 1's away.
func TestSetupFollowsTheControllers(t *testing.T) {
	directory, programs := t.TempDir(), t.TempDir()
	s, err := New(Config{Directory: directory, Programs: programs, TimeScale: 1, Nodes: 3, Docker: "unix://" + directory + "/docker.sock"})
	require.NoError(t, err)
	require.NoError(t, errors.Join(os.WriteFile(s.program("ciao"), nil, 0o755), os.WriteFile(s.program("singlevm"), nil, 0o755)))
	require.NoError(t, s.makeFiles(t.Context()))
	first, second, third := Node{s.layout, 1}, Node{s.layout, 2}, Node{s.layout, 3}

	text, err := s.clusterFileText(second)
	require.NoError(t, err)
	text, err = yamlfile.Set(text, map[string]any{
		"controller.store.listen": second.address(config.StorePort), "controller.address": second.address(config.APIPort),
	})
	require.NoError(t, errors.Join(err, os.WriteFile(second.member().ClusterFile(), []byte(text), 0o600)))
	authority, err := certs.LoadAuthority(first.member().PKI().CAFile(), first.member().PKI().CAKeyFile())
	require.NoError(t, errors.Join(err, authority.Save(second.member().PKI().CAFile(), second.member().PKI().CAKeyFile())))
	require.NoError(t, s.layout.followControllers())
	if env, _ := os.ReadFile(s.layout.Environment("blue")); !strings.Contains(string(env), "CIAO_CONTROLLER=198.51.100.1,198.51.100.1:8989\n") {
		t.Errorf("the environment is\n%s", env)
	}

	require.NoError(t, os.Remove(first.member().PKI().CAKeyFile()))
	require.NoError(t, s.makeFiles(t.Context()))
	if now, _ := os.ReadFile(second.member().ClusterFile()); string(now) != text {
		t.Errorf("the controller's file was\n%s\nand is\n%s", text, now)
	}
	if c, err := config.Load(third.member().ClusterFile()); err != nil || c.Controller.Address != "198.51.100.1:8989" ||
		c.Controller.Listen != "198.51.100.1:9089" {
		t.Errorf("a plain node has %+v, %v", c.Controller, err)
	}

	names := func() (all []string) {
		daemons, err := second.daemons()
		require.NoError(t, err)
		for _, d := range daemons {
			all = append(all, d.Name)
		}
		return all
	}
	if got := names(); !slices.Equal(got, []string{"scheduler-2", "controller-2", "launcher-2"}) {
		t.Errorf("node 2 runs %v", got)
	}
	require.NoError(t, os.WriteFile(second.faultFile(), []byte(stopped), 0o600))
	if got := names(); got != nil {
		t.Errorf("the stopped node runs %v", got)
	}
}
