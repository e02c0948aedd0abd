package install

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	engine "github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestEnginesThatCannotIsolateAreRefused(t *testing.T) {
	for option, refusal := range map[string]string{"name=cgroupns": "", "name=userns": "userns-remap", "name=rootless": "rootless", "no memory": "cgroup_enable=memory"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Api-Version", "1.45")
			json.NewEncoder(w).Encode(map[string]any{
				"CgroupVersion": "2", "MemoryLimit": option != "no memory",
				"SecurityOptions": []string{"name=seccomp,profile=builtin", option},
			})
		}))
		defer server.Close()
		docker, err := engine.NewClientWithOpts(engine.WithHost("tcp://"+server.Listener.Addr().String()), engine.WithAPIVersionNegotiation())
		require.NoError(t, err)
		defer docker.Close()
		err = EngineAnswers(t.Context(), docker)
		if refusal == "" && err != nil || refusal != "" && (!errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), refusal)) {
			t.Errorf("an engine with %s: %v", option, err)
		}
	}
}
