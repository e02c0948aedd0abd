package create

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestCloudConfigOfEveryInstance: the workload's commands stand between those that report to the
// host, and text that users chose arrives as it is.
func TestCloudConfigOfEveryInstance(t *testing.T) {
	t.Setenv("CIAO_TEMPLATES", t.TempDir())
	file := filepath.Join(t.TempDir(), "w.yaml")
	require.NoError(t, os.WriteFile(file, []byte("base_image: debian-12\nvm: {mem_mib: 512}\n---\nruncmd: [ls]\n"), 0o600))
	w, err := workload.Load(t.Context(), workload.Finder{}, file, workload.Workspace{})
	require.NoError(t, err)
	ws := workload.Workspace{Hostname: "vm", User: "me", UID: 1000, PublicKey: `ssh-ed25519 AAAA {{.Mine}} "me": 日本 #1`, HTTPServerPort: 1234}
	text, err := render(w, ws, guest.Key{PrivatePEM: "a\nb\n", PublicLine: "c"}, "secret", "")
	require.NoError(t, err)
	var got struct {
		Hostname string
		Users    []struct {
			Name string
			Keys []string `json:"ssh_authorized_keys"`
		}
		Keys   map[string]string                `json:"ssh_keys"`
		Files  []struct{ Path, Content string } `json:"write_files"`
		Runcmd []string
	}
	require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(string(text), "#cloud-config\n")), &got))
	if got.Hostname != "vm" || len(got.Users) != 1 || got.Users[0].Name != "me" || !cmp.Equal(got.Users[0].Keys, []string{ws.PublicKey}) {
		t.Errorf("the instance is called %q and has the users %+v", got.Hostname, got.Users)
	}
	if want := map[string]string{"ed25519_private": "a\nb\n", "ed25519_public": "c"}; !cmp.Equal(got.Keys, want) {
		t.Errorf("host keys %q", got.Keys)
	}
	if len(got.Files) != 5 || got.Files[3].Path != workload.GetCommand || !strings.Contains(got.Files[3].Content, `"http://10.0.2.2:1234/secret?url="`) {
		t.Errorf("files %+v", got.Files)
	}
	report := func(phase string) string {
		return "timeout 5 sh -c 'echo message " + phaseMark + phase + " > " + workload.ChannelPath + "' || true"
	}
	if len(got.Runcmd) < 2 || !strings.Contains(got.Runcmd[1], "ccloudvm_step() {\n") || !strings.Contains(got.Runcmd[len(got.Runcmd)-1], phaseMark+checksPhase) {
		t.Fatalf("commands %q", got.Runcmd)
	}
	got.Runcmd = slices.Delete(got.Runcmd[:len(got.Runcmd)-1], 1, 2)
	if diff := cmp.Diff([]string{report(provisioningPhase), "ccloudvm_step 0 && :", "ls", "ccloudvm_step 1 && :"}, got.Runcmd); diff != "" {
		t.Errorf("commands (-want +got):\n%s", diff)
	}
}

// Copies of cloud-config.yaml that users made from earlier releases say nothing about a proxy.
func TestProxySurvivesAnOverriddenTemplate(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("CIAO_TEMPLATES", dir)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "ccloudvm"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "ccloudvm/cloud-config.yaml"), []byte("#cloud-config\nbootcmd: [mine]\n"), 0o600))
	file := filepath.Join(dir, "w.yaml")
	require.NoError(t, os.WriteFile(file, []byte("base_image: debian-12\n"), 0o600))
	w, err := workload.Load(t.Context(), workload.Finder{}, file, workload.Workspace{})
	require.NoError(t, err)
	text, err := render(w, workload.Workspace{}, guest.Key{}, "", "the proxy script")
	require.NoError(t, err)
	if !strings.Contains(string(text), `"mine"`) || !strings.Contains(string(text), "the proxy script") {
		t.Errorf("got %s", text)
	}
}
