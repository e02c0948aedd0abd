package cli

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestDevelopmentVMVirtiofs uses a project that resumes from the RAM snapshot of another one.
func TestDevelopmentVMVirtiofs(t *testing.T) {
	require.Slow(t)
	p := build(t)
	t.Cleanup(func() { p.call("", "delete", "--all") })
	p.withVirtiofsd()
	const project = "version: 1\nvm: {mounts: [{path: ., virtiofs: true}]}\nproject: {guest_only: [modules]}\n"
	mounted := func() {
		t.Helper()
		p.must("run", "--", "sh", "-ec", `findmnt -t virtiofs "$0"; mountpoint modules; grep -F "$0" index.html`, p.dir)
	}
	for _, cached := range []bool{false, true} {
		p.call("", "delete", "--all")
		p.dir = t.TempDir()
		p.onHost(`printf %s "$0" > ccloudvm.yaml; echo "$1" > index.html`, project, p.dir)
		if p.must("up"); strings.Contains(p.said, "wake: ok") != cached {
			t.Fatalf("resumed from RAM: %t, want %t", !cached, cached)
		}
		mounted()
	}

	p.must("run", "--", "touch", "modules/kept")
	p.onHost("rmdir modules; sleep 2") // the guest caches the name for a second
	if p.must("run", "--", "test", "-e", "modules/kept"); !strings.Contains(p.said, "modules again") {
		t.Error("run does not say that it has mounted a guest_only directory again")
	}

	p.must("run", "--", "sudo", "systemd-run", "--unit=container", "--service-type=exec", "unshare", "--mount", "sleep", "infinity")
	if code, _ := p.call("", "suspend"); code != exitState || !strings.Contains(p.said, "a container") {
		t.Errorf("suspend while another namespace has the mount: exit code %d", code)
	}
	p.must("run", "--", "sudo", "systemctl", "stop", "container")
	p.must("suspend")
	// From here on, virtiofsd has fewer descriptors than the project has files.
	p.onHost(`ulimit -n 16384; env "$@" "$0" up; mkdir .cache; cd .cache; seq 20000 | xargs touch`,
		append([]string{p.path, "XDG_DATA_HOME=" + p.home}, p.env...)...)
	mounted()
	p.must("mount", t.TempDir()+":/mnt/ro,ro,virtiofs")
	p.usesVirtiofs()
	p.must("run", "--", "du", "-s", ".cache")

	p.must("suspend")
	p.withOldVirtiofsd()
	p.must("up")
	p.must("run", "--", "sudo", "sh", "-ec", `findmnt -t virtiofs "$PWD"; mkdir -m 777 open; chown 4321:4321 open
		setpriv --reuid 4321 --regid 4321 --clear-groups sh -c "echo written >open/file"`)
	p.onHost("grep written open/file")
}

// withOldVirtiofsd hides the options that version 1.10 lacks. Debian has no package of it.
func (p *binary) withOldVirtiofsd() {
	dir := p.t.TempDir()
	script := `#!/bin/sh
[ "$1" != --help ] || exec echo --shared-dir
exec '` + absolute("../supervisor/testdata/path/virtiofsd") + `' "$@"`
	require.NoError(p.t, os.WriteFile(dir+"/virtiofsd", []byte(script), 0o755))
	p.env = append(p.env, "PATH="+dir+":"+os.Getenv("PATH"))
}

// unpacked returns the directory with the files of a package of Debian 13.
func (p *binary) unpacked(name string) string {
	p.t.Helper()
	require.Command(p.t, "apt-get")
	p.onHost(`"$0" "$1" trixie`, absolute("../../internal/tree/unpack-package"), name)
	return absolute("../../bin/" + name)
}

// withVirtiofsd puts Debian 13's virtiofsd on the PATH. It needs a newer libc than Debian 12 has.
func (p *binary) withVirtiofsd() {
	p.t.Helper()
	p.unpacked("libc6")
	p.unpacked("virtiofsd")
	p.env = append(p.env, "PATH="+absolute("../supervisor/testdata/path")+":"+os.Getenv("PATH"))
}

// usesVirtiofs checks a guest with two virtiofs mounts: p.dir, which contains index.html, and the
// read-only /mnt/ro.
func (p *binary) usesVirtiofs() {
	p.t.Helper()
	p.must("run", "--", "sudo", "python3", "-c", p.testdata("virtiofs.py"))
	p.must("run", "--", "sudo", "sh", "-c", "mount -o remount,rw /mnt/ro && ! touch /mnt/ro/new")
	p.onHost("mkdir sub; echo old > sub/a")
	p.watcherSees("index.html", "printf 'saved by renaming' > new && mv new index.html", "saved by renaming")
	p.watcherSees("sub/a", "mkdir new; printf replaced > new/a; mv sub former; mv new sub", "replaced")
	p.watcherSees("sub/a", "printf ' and edited' >> sub/a", "replaced and edited")
}

func (p *binary) testdata(name string) string {
	text, err := os.ReadFile("testdata/" + name)
	require.NoError(p.t, err)
	return string(text)
}

// watcherSees checks what a watcher in the guest reads from a file after an edit on the host.
func (p *binary) watcherSees(file, edit, want string) {
	t := p.t
	t.Helper()
	watcher := exec.CommandContext(t.Context(), p.path, "run", "--", "python3", "-c", p.testdata("saved.py"), file)
	watcher.Dir, watcher.Env = p.dir, append(os.Environ(), "XDG_DATA_HOME="+p.home)
	pipe, err := watcher.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, watcher.Start())
	defer watcher.Wait()
	out := bufio.NewReader(pipe)
	_, err = out.ReadString('\n')
	require.NoError(t, err)
	p.onHost(edit)
	if got, err := io.ReadAll(out); string(got) != want+"\n" {
		t.Errorf("after `%s`, a watcher reads %q, %v", edit, got, err)
	}
}
