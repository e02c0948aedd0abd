package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestComposeUpgradeReplacesNoContainer(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const plain = "services:\n  web: {image: web, KEYS}\n  shell: {image: web, command: exit 0 after 1ms, KEYS}\n"
	const keys = "tty: true, environment: [UNSET_IN_THIS_TEST]"
	enterProject(t, "shop", plain)
	rewrite(t, plain, "KEYS", "")
	// Without a description, the workloads are those of release 0.3.
	earlier := strings.ReplaceAll(ciao(t, "compose", "config").out, "  aliases:", "  labels: {compose.project: shop}\n  aliases:")
	require.NoError(t, os.WriteFile(inDirectory(t, "earlier.yaml"), []byte(earlier), 0o600))
	says(t, 0, "apply -f "+inDirectory(t, "earlier.yaml"))
	says(t, 0, "compose up")

	rewrite(t, plain, "KEYS", keys)
	says(t, 0, "compose up", `web keeps the container of an earlier release`, `shell +changed`, `web +unchanged`)
	says(t, 0, "compose up --force-recreate web")
	says(t, 0, "show workload shop-web", `tty.*true`, `UNSET_IN_THIS_TEST`)

	rewrite(t, plain, "KEYS", "")
	says(t, 0, "compose up", `web +changed`)
	rewrite(t, plain, "KEYS", keys)
	says(t, 0, "compose up", `web +changed`)
}

func TestComposeFollowsTheVolumesOfPaths(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	enterProject(t, "shop", `services: {app: {image: web, volumes: ["./state.json:/state.json", "./data:/data"]}}`)
	require.NoError(t, os.WriteFile(inDirectory(t, "state.json"), nil, 0o600))
	says(t, 0, "compose up")
	require.NoError(t, os.WriteFile(inDirectory(t, "state.json"), []byte("edited"), 0o600))
	says(t, 0, "compose down")
	says(t, 0, "compose up --scale app=2", `state.json has changed`)
	says(t, 0, "show volume shop-mount-state-json", `shop-app-1.*shop-app-2|shop-app-2.*shop-app-1`)

	require.NoError(t, os.Mkdir(inDirectory(t, "../backup"), 0o700))
	chdir(t, "../backup")
	rewrite(t, `services: {backup: {image: web, volumes: ["../shop/data:/data:ro"]}}`)
	says(t, 2, "compose up", `compose.yaml:1: .*project shop has in its volume shop-mount-data`)
	says(t, 0, "compose up --force", `a separate copy`)
}
