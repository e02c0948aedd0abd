package workload

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// A path reaches a workload's commands only if it is one word there.
func TestOddPathsStayOutOfCommands(t *testing.T) {
	for path, plain := range map[string]bool{
		"/home/zoë/資料": true, "/a,b": true, "/My Projects": false, "/a;reboot": false, "/$(id)": false, "/it's": false, "/a\u2028b": false,
	} {
		ws := Workspace{Mounts: []Mount{{Mount: ccloudvm.Mount{Path: path}}}}
		got, err := render(t, ws, "runcmd:\n- echo${{range .Mounts}} mount ${{.Path}}${{end}}\n")
		if err != nil || strings.Contains(got, "mount") != plain {
			t.Errorf("%q: %q, %v", path, got, err)
		}
	}
}
