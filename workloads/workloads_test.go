package workloads_test

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/ccloudvm/workload"
	"github.com/ciaocloud/ciao/internal/packages"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/workloads"
)

// TestDevelopmentVMs loads and renders every workload for ccloudvm, with everything that a template
// can ask for and with nothing.
func TestDevelopmentVMs(t *testing.T) {
	files, err := fs.Sub(workloads.Files, "ccloudvm")
	require.NoError(t, err)
	finder := workload.Finder{Embedded: files}
	if len(finder.Names()) < 2 {
		t.Fatalf("only %v is embedded", finder.Names())
	}
	full := workload.Workspace{
		User: "me", UID: 1000, Hostname: "vm", HTTPProxy: "http://u:p@10.0.2.2:3128", HTTPSProxy: "http://10.0.2.2:3128", NoProxy: "localhost",
		GitUserName: "Me Myself", GitEmail: "me@example.com", Checkout: "/home/me/ciao", PackageUpgrade: true,
	}
	for _, name := range finder.Names() {
		for variant, ws := range map[string]workload.Workspace{"full": full, "bare": {User: "me", Hostname: "vm"}} {
			t.Run(path.Join(name, variant), func(t *testing.T) {
				w, err := workload.Load(t.Context(), finder, name, ws)
				require.NoError(t, err)
				if len(w.Warnings) > 0 {
					t.Errorf("warnings: %v", w.Warnings)
				}
				for _, m := range w.Spec.VM.Mounts {
					ws.Mounts = append(ws.Mounts, workload.Mount{Mount: m, Type: "9p", Options: "trans=virtio"})
				}
				ws.Packages = w.Spec.Packages
				config, err := w.CloudConfig(ws, workload.Source{}, workload.Source{})
				require.NoError(t, err)
				check(t, name, variant, config)
			})
		}
	}
}

func check(t *testing.T, name, variant string, config []byte) {
	t.Helper()
	var decoded map[string]any
	if err := yaml.Unmarshal(config, &decoded); err != nil {
		t.Fatalf("the rendered cloud-config is not YAML: %v\n%s", err, config)
	}
	text := string(config)
	// A proxy that a workload wrote would stay when the host's changes.
	if strings.Contains(text, "10.0.2.2:3128") {
		t.Errorf("%s sets the proxy itself:\n%s", name, text)
	}
	if name == "ciao" && variant == "full" {
		for _, want := range []string{`PATH=\"/usr/local/lib/ciao:/usr/local/sbin:`, "checkout /home/me/ciao"} {
			if !strings.Contains(text, want) {
				t.Errorf("ciao does not say %s:\n%s", want, text)
			}
		}
	}
}

// Every package that a cluster needs is in the development VM, too.
func TestDevelopmentVMHasWhatTheClusterNeeds(t *testing.T) {
	recipe, err := os.ReadFile("ccloudvm/ciao.yaml")
	require.NoError(t, err)
	// Others are for ordinary users who build images, or every Debian has them, as it has
	// WireGuard. The VM's user is in the group docker, and Debian 12's Docker needs no buildx.
	elsewhere := []string{"acl", "docker-buildx", "debian-archive-keyring", "e2fsprogs", "systemd", "uidmap", "wireguard-go", "xz-utils"}
	for _, need := range packages.For(packages.Cluster | packages.Machines) {
		if !slices.ContainsFunc(need.Debian(), func(name string) bool {
			return slices.Contains(elsewhere, name) || strings.Contains(string(recipe), "\n- "+name+"\n")
		}) {
			t.Errorf("the development VM lacks %s, which one of the packages %v brings", need.Name, need.Debian())
		}
	}
}

// TestDocumented: the manual has each workload and everything that a template can name.
func TestDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/use/vm-workloads.md")
	require.NoError(t, err)
	files, err := fs.Sub(workloads.Files, "ccloudvm")
	require.NoError(t, err)
	words := workload.Finder{Embedded: files}.Names()
	for name := range workload.Functions() {
		words = append(words, name+" .")
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[workload.Workspace]()) {
		if !slices.Contains([]string{"HTTPServerPort", "Synced"}, field.Name) { // for our own templates
			words = append(words, "."+field.Name)
		}
	}
	for _, word := range words {
		if !strings.Contains(string(page), "`"+word) {
			t.Errorf("docs/use/vm-workloads.md does not say what %s is", word)
		}
	}
}

func TestGoComesFromTheHostIfItCanBeMounted(t *testing.T) {
	files, err := fs.Sub(workloads.Files, "ccloudvm")
	require.NoError(t, err)
	root := filepath.Join(t.TempDir(), `my "go", #1`)
	for _, dir := range []string{"bin", "pkg/tool", "src"} {
		require.NoError(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	require.NoError(t, os.WriteFile(filepath.Join(root, "bin/go"), []byte("#!/bin/sh\necho \"${0%/bin/go}\"\n"), 0o755))
	t.Setenv("PATH", filepath.Join(root, "bin"))
	expect := func(name, mounted string, packages ...string) {
		t.Helper()
		w, err := workload.Load(t.Context(), workload.Finder{Embedded: files}, name, workload.Workspace{User: "me"})
		require.NoError(t, err)
		var paths string
		for _, m := range w.Spec.VM.Mounts {
			paths += m.Path
		}
		compilers := slices.DeleteFunc(w.Spec.Packages, func(p string) bool { return p != "gcc" && p != "golang-go" })
		if paths != mounted || !slices.Equal(compilers, packages) {
			t.Errorf("%s mounts %q and installs %q, want %q and %q", name, paths, compilers, mounted, packages)
		}
	}
	expect("ciao", "")
	expect("ciao-go", root, "gcc")
	require.NoError(t, os.Remove(filepath.Join(root, "src")))
	require.NoError(t, os.Symlink(t.TempDir(), filepath.Join(root, "src")))
	expect("ciao-go", "", "gcc", "golang-go")
	t.Setenv("PATH", "")
	expect("ciao-go", "", "gcc", "golang-go")
}
