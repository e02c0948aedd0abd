package workload

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// Each machine's architecture reaches the templates of the project file and of its ancestors.
func TestProjectWithBothArchitectures(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"parent.yaml": "version: 1\nbase_image_url: file:///${{.Uname}}.img\n",
		"project.yaml": "version: 1\ninherits: ./parent.yaml\npackages: ['headers-${{.Arch}}']\n" +
			"project: {machines: {a: {vm: {arch: aarch64}}, b: {vm: {arch: x86-64}}}}\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	machines, err := LoadProject(t.Context(), Finder{}, filepath.Join(dir, "project.yaml"), nil, Workspace{})
	require.NoError(t, err)
	var got strings.Builder
	for _, m := range machines {
		spec := m.Workload.Spec
		fmt.Fprintln(&got, spec.VM.Architecture(), spec.BaseImageURL, spec.Packages)
	}
	if want := "arm64 file:///aarch64.img [headers-arm64]\namd64 file:///x86_64.img [headers-amd64]\n"; got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}
