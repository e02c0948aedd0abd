package systemtest

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	gomodule "golang.org/x/mod/module"
	"golang.org/x/mod/zip"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// module and release are what `go install` is asked for.
const (
	module  = "github.com/ciaocloud/ciao"
	release = "v0.0.1-test"
)

// TestSystemWithoutCheckout: who has no checkout installs the programs with `go install`, and they
// do the rest.
func TestSystemWithoutCheckout(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	programs, _ := installed(t)
	for _, program := range []string{"ciao", "singlevm", "bat", "ccloudvm"} {
		said, err := exec.CommandContext(t.Context(), filepath.Join(programs, program), "--version").CombinedOutput()
		if err != nil || !strings.Contains(string(said), release[1:]) {
			t.Errorf("%s --version: %s, %v; want %s", program, said, err, release)
		}
	}
	tiny(t, programs)
	m := &machine{Machine: vmtest.Boot(t, vmtest.Options{
		Suite: "trixie", Packages: installedPackages("trixie"), MemoryMiB: 3500,
		Change: func(d *qemu.Machine) { d.Shares = []qemu.Share{{Tag: "programs", Path: programs, ReadOnly: true}} },
	}), t: t}
	m.run("copy the programs", `sudo mount -t 9p -o trans=virtio,version=9p2000.L,msize=1048576,ro programs /mnt && mkdir -p go && cp -r /mnt go/bin && `+provide)
	m.run("singlevm install", "go/bin/singlevm install")
	m.run("singlevm setup", "sudo go/bin/singlevm setup && sudo go/bin/singlevm verify")
	m.run("singlevm cleanup", "sudo go/bin/singlevm cleanup")
}

// TestSystemDevelopmentVMAlone: who has only ccloudvm gets a cluster of its release.
func TestSystemDevelopmentVMAlone(t *testing.T) {
	require.Release(t)
	require.Guest(t)
	programs, environment := installed(t)
	user := exec.CommandContext(t.Context(), "sh", "-ec", `mkdir alone && cp "$0/ccloudvm" alone/
		trap 'alone/ccloudvm delete --all' EXIT
		alone/ccloudvm create ciao
		alone/ccloudvm run -- singlevm --version
		eval "$(alone/ccloudvm env ciao)"
		"$0/ciao" create instance busybox --name box --wait
		"$0/ciao" list nodes -f 'node {{.state}}'`, programs)
	images, err := os.UserCacheDir()
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(filepath.Join(images, "ccloudvm/downloads/programs-"+release)) })
	user.Dir, user.Stderr = t.TempDir(), t.Output()
	user.Env = append(environment, "XDG_CACHE_HOME="+images, "XDG_DATA_HOME="+t.TempDir())
	said, err := user.Output()
	if err != nil || !strings.Contains(string(said), release[1:]) || !strings.HasSuffix(string(said), "node ready\n") {
		t.Errorf("%v:\n%s", err, said)
	}
}

// installed are programs that `go install` built, in a new home, from the committed sources as a
// module proxy would serve them. With the environment, it finds that proxy.
func installed(t *testing.T) (directory string, environment []string) {
	t.Helper()
	home, proxy := t.TempDir(), t.TempDir()
	serve(t, filepath.Join(proxy, module, "@v"))
	directory = filepath.Join(home, "bin")
	// What this machine has of other modules need not be fetched again.
	environment = append(os.Environ(), "HOME="+home, "GOBIN="+directory, "GOMODCACHE="+filepath.Join(home, "mod"), "GOCACHE="+variable(t, "GOCACHE"),
		"GOPROXY=file://"+proxy+",file://"+variable(t, "GOMODCACHE")+"/cache/download,"+variable(t, "GOPROXY"), "GOSUMDB=off", "GOFLAGS=-trimpath -modcacherw")
	for _, program := range []string{"cluster/cmd/ciao", "singlevm/cmd/singlevm", "bat/cmd/bat", "ccloudvm/cmd/ccloudvm"} {
		install := exec.CommandContext(t.Context(), "go", "install", module+"/"+program+"@"+release)
		install.Dir, install.Env = home, environment
		if said, err := install.CombinedOutput(); err != nil {
			t.Fatalf("go install %s: %v\n%s", program, err, said)
		}
	}
	return directory, environment
}

func variable(t *testing.T, name string) string {
	t.Helper()
	value, err := exec.CommandContext(t.Context(), "go", "env", name).Output()
	require.NoError(t, err)
	return strings.TrimSpace(string(value))
}

// serve writes the files of a module proxy (go.dev/ref/mod, "GOPROXY protocol"). Like a real one,
// it leaves nested modules out.
func serve(t *testing.T, directory string) {
	t.Helper()
	listed, err := exec.CommandContext(t.Context(), "git", "-C", "../../..", "ls-files", "-z").Output()
	require.NoError(t, err)
	var files []zip.File
	for name := range strings.SplitSeq(strings.TrimSuffix(string(listed), "\x00"), "\x00") {
		files = append(files, trackedFile(name))
	}
	var archive strings.Builder
	require.NoError(t, zip.Create(&archive, gomodule.Version{Path: module, Version: release}, files))
	goMod, err := os.ReadFile("../../../go.mod")
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(directory, 0o755))
	for name, content := range map[string]string{
		release + ".zip": archive.String(), release + ".mod": string(goMod), release + ".info": `{"Version": "` + release + `"}`, "list": release + "\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), []byte(content), 0o644))
	}
}

// trackedFile implements [zip.File] for a path relative to the repository's root.
type trackedFile string

func (f trackedFile) Path() string                 { return string(f) }
func (f trackedFile) Lstat() (os.FileInfo, error)  { return os.Lstat("../../../" + string(f)) }
func (f trackedFile) Open() (io.ReadCloser, error) { return os.Open("../../../" + string(f)) }
