package sandbox

//test:tier push

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/cgroup"
	"github.com/ciaocloud/ciao/internal/require"
)

// open returns a sandbox that must be empty at the end of the test.
func open(t *testing.T) *Sandbox {
	t.Helper()
	require.Root(t)
	if err := Available("bash"); err != nil {
		require.Lack(t, "commands", err.Error())
	}
	s, err := Open(t.TempDir(), "test"+rand.Text()[:8])
	require.NoError(t, err)
	t.Cleanup(func() {
		bundles, _ := os.ReadDir(s.directory)
		if groups := cgroup.List(cgroup.Root, groupOf(s.mark, "")); len(bundles)+len(groups) > 0 {
			t.Errorf("left behind: %v, %v", bundles, groups)
		}
		require.NoError(t, cgroup.Leave(context.Background(), s.mark))
	})
	return s
}

func script(text string) []string { return []string{"bash", "-c", text} }

func TestConfinement(t *testing.T) {
	s, from, to, other := open(t), t.TempDir(), t.TempDir(), t.TempDir()
	require.NoError(t, errors.Join(os.WriteFile(from+"/file", []byte("data"), 0), os.WriteFile(other+"/file", nil, 0o644)))
	require.NoError(t, errors.Join(os.Symlink(other+"/file", from+"/out"), os.Symlink("/usr", from+"/usr")))
	var output, problems strings.Builder
	err := s.Run(t.Context(), Command{
		Args: script(`cat file - ; echo " $SECRET"; cp file /to/ && chown 7:8 /to/file && echo copied; echo problem >&2
			for try in 'cat out' 'ls usr/' 'touch new' 'touch /usr/new' 'touch /new' 'mknod /to/null c 1 3' 'cat /etc/passwd'; do
				$try >/dev/null 2>&1 && echo "$try works"
			done
			exit 3`),
		Environment: []string{"SECRET=a b"},
		Directory:   "/from",
		Mounts:      []Mount{{Source: from, Target: "/from"}, {Source: to, Target: "/to", Writable: true}},
		Stdin:       strings.NewReader(" input"),
		Stdout:      &output,
		Stderr:      &problems,
	})
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 {
		t.Errorf("got %v, want exit code 3", err)
	}
	if got := output.String(); !strings.HasPrefix(got, "data input a b\ncopied\n") || strings.Contains(got, "works") || problems.String() != "problem\n" {
		t.Errorf("printed %q and %q", got, problems.String())
	}
}

func TestServe(t *testing.T) {
	s := open(t)
	outside, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer outside.Close()
	device := func(address string) string { return "/dev/tcp/" + strings.Replace(address, ":", "/", 1) }
	var output strings.Builder
	require.NoError(t, s.Run(t.Context(), Command{
		Args:   script("cat <" + device(Loopback) + "; : <" + device(outside.Addr().String()) + " || echo ' only'"),
		Stdout: &output,
		Serve: func(listener net.Listener) {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				io.WriteString(conn, "served")
				conn.Close()
			}
		},
	}))
	if output.String() != "served only\n" {
		t.Errorf("printed %q", output.String())
	}
}

func TestFailures(t *testing.T) {
	s, broken := open(t), errors.New("broken input")
	for name, c := range map[string]struct {
		command Command
		want    error
	}{
		"memory":  {Command{Args: script("head -c 200M /dev/zero | tail"), MemoryMiB: 32}, ErrOutOfMemory},
		"input":   {Command{Args: []string{"cat"}, Stdin: io.MultiReader(strings.NewReader("half"), iotest.ErrReader(broken))}, broken},
		"program": {Command{Args: []string{"no-such-program"}}, cluster.ErrNotFound},
	} {
		if err := s.Run(t.Context(), c.command); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	err := s.Run(t.Context(), Command{Args: []string{"true"}, Mounts: []Mount{{Source: "/no/such/directory", Target: "/data"}}})
	if err == nil || !strings.Contains(err.Error(), "/no/such/directory") {
		t.Errorf("a missing mount: %v", err)
	}
}

func TestCancelAndSecrets(t *testing.T) {
	s, secret := open(t), rand.Text()
	ctx, cancel := context.WithCancel(t.Context())
	output, w := io.Pipe()
	ended := make(chan error)
	go func() {
		err := s.Run(ctx, Command{Args: script("sleep 1000 & echo up; wait"), Environment: []string{"SECRET=" + secret}, Stdout: w})
		w.Close()
		ended <- err
	}()
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		t.Fatal(<-ended)
	}
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	filepath.WalkDir(s.directory, func(name string, entry os.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			files = append(files, name)
		}
		return nil
	})
	for _, name := range files {
		if content, _ := os.ReadFile(name); strings.Contains(string(content), secret) {
			t.Errorf("%s has the secret", name)
		}
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestEndsWithItsCaller(t *testing.T) {
	const variable = "CIAO_TEST_SANDBOX"
	if directory, mark, child := strings.Cut(os.Getenv(variable), " "); child {
		t.Fatal((&Sandbox{directory, mark}).Run(t.Context(), Command{Args: script("sleep 1000 & echo up; wait"), Stdout: os.Stdout}))
	}
	s := open(t)
	caller := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	caller.Env = append(os.Environ(), variable+"="+s.directory+" "+s.mark)
	pipe, err := caller.StdoutPipe()
	require.NoError(t, errors.Join(err, caller.Start()))
	output := bufio.NewReader(pipe)
	if line, _ := output.ReadString('\n'); line != "up\n" {
		t.Errorf("printed %q", line)
	}
	require.NoError(t, caller.Process.Kill())
	io.Copy(io.Discard, output) // until the last process has ended
	caller.Wait()
	_, err = Open(s.directory, s.mark)
	require.NoError(t, err)
}
