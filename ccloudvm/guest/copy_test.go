package guest_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// dialHere connects to an SSH server that runs commands on this machine, with home as the user's
// home: a guest without a machine.
func dialHere(t *testing.T, home string) *guest.Client {
	t.Helper()
	return dialShell(t, home, "sh")
}

// dialShell is dialHere for a user with that login shell.
func dialShell(t *testing.T, home, shell string) *guest.Client {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	a := access(t, l.Addr().String())
	host, err := guest.GenerateKey("host")
	if err != nil {
		t.Fatal(err)
	}
	a.HostKey = host.Signer.PublicKey()
	config := &ssh.ServerConfig{PublicKeyCallback: func(ssh.ConnMetadata, ssh.PublicKey) (*ssh.Permissions, error) { return nil, nil }}
	config.AddHostKey(host.Signer)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_, channels, requests, err := ssh.NewServerConn(conn, config)
		if err != nil {
			return
		}
		go ssh.DiscardRequests(requests)
		for c := range channels {
			if channel, requests, err := c.Accept(); err == nil {
				go serve(channel, requests, home, shell)
			}
		}
	}()
	c, err := guest.Dial(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func serve(channel ssh.Channel, requests <-chan *ssh.Request, home, shell string) {
	defer channel.Close()
	for r := range requests {
		r.Reply(r.Type == "exec", nil)
		if r.Type != "exec" {
			continue
		}
		var line struct{ Text string }
		ssh.Unmarshal(r.Payload, &line)
		cmd := shellCommand(home, shell, line.Text)
		cmd.Stdout, cmd.Stderr = channel, channel.Stderr()
		if stdin, err := cmd.StdinPipe(); err == nil { // which is not waited for
			go func() { io.Copy(stdin, channel); stdin.Close() }()
		}
		cmd.Run()
		channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Code uint32 }{uint32(cmd.ProcessState.ExitCode())}))
		return
	}
}

// asSomebody runs the test again as an ordinary user, to whom modes mean something, when this is
// root. It returns true in the process that is to test.
func asSomebody(t *testing.T) bool {
	if os.Geteuid() != 0 {
		return true
	}
	dir, err := os.MkdirTemp("", "copy-*")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	program := filepath.Join(dir, "test")
	b, err := os.ReadFile(os.Args[0])
	if err := errors.Join(err, os.WriteFile(program, b, 0o755), os.Chmod(dir, 0o777)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, "-test.run", "^"+t.Name()+"$", "-test.v")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "TMPDIR="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("as an ordinary user: %v\n%s", err, out)
	}
	return false
}

// listing describes a tree: names, modes, sizes, links.
func listing(t *testing.T, dir string) string {
	t.Helper()
	out, err := exec.Command("find", dir, "-type", "d", "-printf", "%P %M\n", "-o", "-type", "l", "-printf", "%P %l\n", "-o", "-printf", "%P %M %s %T@\n").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	lines := strings.Split(string(out), "\n")
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestCopyTrees(t *testing.T) {
	if !asSomebody(t) {
		return
	}
	source, home, back := t.TempDir(), t.TempDir(), t.TempDir()
	t.Cleanup(func() { exec.Command("chmod", "-R", "u+w", source, home, back).Run() })
	script := `mkdir -p src/a/b && echo x > src/a/b/f && echo y > src/run && chmod 750 src/run && ln -s ../run src/a/link && chmod 400 src/a/b/f
truncate -s 20M src/disk && echo middle | dd of=src/disk bs=1M seek=9 conv=notrunc status=none && truncate -s 5M src/hole && chmod 555 src/a/b src/a src`
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = source
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	c := dialHere(t, home)
	want := listing(t, filepath.Join(source, "src"))
	for _, round := range []string{"first", "second"} {
		if err := c.Upload(t.Context(), filepath.Join(source, "src"), "", guest.CopyOptions{Recursive: true}); err != nil {
			t.Fatalf("the %s upload: %v", round, err)
		}
		if d := cmp.Diff(want, listing(t, filepath.Join(home, "src"))); d != "" {
			t.Errorf("after the %s upload (-want +got):\n%s", round, d)
		}
		if err := c.Download(t.Context(), "src", back, guest.CopyOptions{Recursive: true}); err != nil {
			t.Fatalf("the %s download: %v", round, err)
		}
		if d := cmp.Diff(want, listing(t, filepath.Join(back, "src"))); d != "" {
			t.Errorf("after the %s download (-want +got):\n%s", round, d)
		}
	}
	for _, dir := range []string{home, back} {
		if left, _ := filepath.Glob(filepath.Join(dir, ".copy-*")); len(left) > 0 {
			t.Errorf("left %v", left)
		}
		if out, err := exec.Command("cmp", filepath.Join(source, "src/disk"), filepath.Join(dir, "src/disk")).CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		var stat syscall.Stat_t
		if err := syscall.Stat(filepath.Join(dir, "src/disk"), &stat); err != nil || stat.Blocks*512 > 1<<20 {
			t.Errorf("20 MiB with one block of data take %d bytes, %v", stat.Blocks*512, err)
		}
	}
}

// TestCopyInto: what is no ordinary file is written into, and read from.
func TestCopyInto(t *testing.T) {
	here, home := t.TempDir(), t.TempDir()
	c := dialHere(t, home)
	file := filepath.Join(here, "file")
	if err := os.WriteFile(file, []byte("content\n"), 0o640); err != nil {
		t.Fatal(err)
	}
	upload := func(to string) error { return c.Upload(t.Context(), file, to, guest.CopyOptions{}) }
	download := func(to string) error {
		if !filepath.IsAbs(to) {
			to = filepath.Join(home, to)
		}
		return c.Download(t.Context(), file, to, guest.CopyOptions{})
	}
	for name, copied := range map[string]func(string) error{"upload": upload, "download": download} {
		t.Run(name, func(t *testing.T) {
			target, link, dangling, pipe := name+"-target", name+"-link", name+"-dangling", filepath.Join(home, name+"-pipe")
			if err := errors.Join(os.WriteFile(filepath.Join(home, target), nil, 0o600), os.Symlink(target, filepath.Join(home, link)),
				os.Symlink(name+"-new", filepath.Join(home, dangling)), syscall.Mkfifo(pipe, 0o600)); err != nil {
				t.Fatal(err)
			}
			read := make(chan string, 1)
			go func() {
				b, err := os.ReadFile(pipe)
				read <- fmt.Sprint(string(b), err)
			}()
			for _, to := range []string{link, dangling, "/dev/null", pipe} {
				if err := copied(to); err != nil {
					t.Errorf("to %s: %v", to, err)
				}
			}
			if got := <-read; got != "content\n<nil>" {
				t.Errorf("the pipe gave %q", got)
			}
			for path, kind := range map[string]fs.FileMode{link: fs.ModeSymlink, dangling: fs.ModeSymlink, name + "-pipe": fs.ModeNamedPipe} {
				if info, err := os.Lstat(filepath.Join(home, path)); err != nil || info.Mode().Type() != kind {
					t.Errorf("%s became %v, %v", path, info, err)
				}
			}
			for _, path := range []string{target, name + "-new"} {
				if b, err := os.ReadFile(filepath.Join(home, path)); err != nil || string(b) != "content\n" {
					t.Errorf("%s holds %q, %v", path, b, err)
				}
			}
		})
	}
	if info, err := os.Lstat("/dev/null"); err != nil || info.Mode().Type()&fs.ModeDevice == 0 {
		t.Fatalf("/dev/null is %v, %v", info, err)
	}
}

// TestCopyStreams copies what has no size.
func TestCopyStreams(t *testing.T) {
	here, home := t.TempDir(), t.TempDir()
	c := dialHere(t, home)
	if err := c.UploadFrom(t.Context(), strings.NewReader("from a pipe"), "new/file", guest.CopyOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := c.UploadFrom(t.Context(), strings.NewReader("x"), "new", guest.CopyOptions{}); err == nil || !strings.Contains(err.Error(), "say the name of the file") {
		t.Errorf("into a directory: %v", err)
	}
	var out bytes.Buffer
	if err := c.DownloadTo(t.Context(), "new/file", &out, guest.CopyOptions{}); err != nil || out.String() != "from a pipe" {
		t.Errorf("back: %q, %v", out.String(), err)
	}
	if err := c.DownloadTo(t.Context(), "new", io.Discard, guest.CopyOptions{Recursive: true}); !errors.Is(err, guest.ErrIsDirectory) {
		t.Errorf("a directory as a stream: %v", err)
	}
	r, w, err := os.Pipe() // as the shell's <(command)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	go func() { io.WriteString(w, "substituted"); w.Close() }()
	want := map[string]string{"new/file": "from a pipe", "substituted": "substituted"}
	if err := c.Upload(t.Context(), fmt.Sprintf("/proc/self/fd/%d", r.Fd()), "substituted", guest.CopyOptions{}); err != nil {
		t.Error(err)
	}
	version, err := os.ReadFile("/proc/version")
	if err != nil {
		t.Fatal(err)
	}
	want["version"] = string(version)
	if err := c.Upload(t.Context(), "/proc/version", "version", guest.CopyOptions{}); err != nil {
		t.Error(err)
	}
	for name, text := range want {
		if b, err := os.ReadFile(filepath.Join(home, name)); err != nil || string(b) != text {
			t.Errorf("%s holds %q, %v; want %q", name, b, err, text)
		}
	}
	if err := c.Download(t.Context(), "/proc/version", here, guest.CopyOptions{}); err != nil {
		t.Error(err)
	}
	if b, err := os.ReadFile(filepath.Join(here, "version")); err != nil || !bytes.Equal(b, version) {
		t.Errorf("/proc/version arrives as %q, %v", b, err)
	}
}
