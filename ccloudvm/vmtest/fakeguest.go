package vmtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/require"
)

// FakeGuest is a guest without a machine: an SSH server that runs commands here, for which the
// files of a guest lie in a folder. Its systemctl, reboot and cloud-init are what the test makes of
// them.
type FakeGuest struct {
	t        *testing.T
	Root     string
	console  string
	Listener net.Listener
	Host     guest.Key
	Place    *strings.Replacer        // puts the paths of a guest into the folder
	stream   atomic.Pointer[[]string] // if set, commands run unchanged with these variables
}

// RefusedUser is the only user whom a FakeGuest does not accept.
const RefusedUser = "refused"

// NewFakeGuest starts a guest that writes its console and reports into an instance's directory.
func NewFakeGuest(t *testing.T, dir string) *FakeGuest {
	t.Helper()
	f := &FakeGuest{t: t, Root: t.TempDir(), console: filepath.Join(dir, "console.log")}
	for _, folder := range []string{"bin", "dev/virtio-ports", "run/cloud-init", "var/log", "var/lib/cloud/instance/scripts"} {
		require.NoError(t, os.MkdirAll(filepath.Join(f.Root, folder), 0o755))
	}
	var places []string
	for _, folder := range []string{"/dev/virtio-ports", "/run/", "/var/l", "/proc/", "/etc/", "/usr/local/"} {
		places = append(places, folder, f.Root+folder)
	}
	f.Place = strings.NewReplacer(append(places, "> /dev/console", ">> "+f.console)...)
	f.Write("bin/sudo", "#!/bin/sh\n[ \"$1\" != -n ] || shift\nexec \"$@\"\n")
	f.Write("bin/systemctl", "#!/bin/sh\ncat "+f.Root+"/state\n")
	f.Write("bin/reboot", "#!/bin/sh\necho stopping > "+f.Root+"/state\n")
	f.Write("state", "running\n")
	f.Write("run/cloud-init/result.json", `{"v1": {"errors": []}}`)

	var err error
	f.Host, err = guest.GenerateKey("fake")
	require.NoError(t, err)
	f.Listener, err = net.Listen("tcp4", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { f.Listener.Close() })
	go f.serve()
	f.report(filepath.Join(dir, "events.jsonl"))
	return f
}

// Write creates an executable file below Root.
func (f *FakeGuest) Write(name, text string) {
	f.t.Helper()
	require.NoError(f.t, os.WriteFile(filepath.Join(f.Root, name), []byte(text), 0o755))
}

// report does what the supervisor does with the guest's reports.
func (f *FakeGuest) report(path string) {
	port := filepath.Join(f.Root, "dev/virtio-ports/org.ciao.progress")
	require.NoError(f.t, syscall.Mkfifo(port, 0o600))
	reader, err := os.OpenFile(port, os.O_RDWR, 0)
	require.NoError(f.t, err)
	events, err := os.Create(path)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { reader.Close() })
	go func() {
		defer events.Close()
		encoder := json.NewEncoder(events)
		for guest.ReadProgress(reader, func(r guest.Report) { encoder.Encode(r) }) == nil {
		}
	}()
}

// Command returns a shell command that sees the guest's files.
func (f *FakeGuest) Command(text string) *exec.Cmd {
	cmd := exec.Command("sh", "-c", f.Place.Replace(text))
	cmd.Dir, cmd.Env = f.Root, append(os.Environ(), "PATH="+f.Root+"/bin:"+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

func (f *FakeGuest) serve() {
	config := &ssh.ServerConfig{PublicKeyCallback: func(c ssh.ConnMetadata, _ ssh.PublicKey) (*ssh.Permissions, error) {
		if c.User() == RefusedUser {
			return nil, errors.New("not in AllowUsers")
		}
		return nil, nil
	}}
	config.AddHostKey(f.Host.Signer)
	for {
		conn, err := f.Listener.Accept()
		if err != nil {
			return
		}
		go func() {
			_, channels, requests, err := ssh.NewServerConn(conn, config)
			if err != nil {
				return
			}
			go ssh.DiscardRequests(requests)
			for c := range channels {
				if channel, requests, err := c.Accept(); err == nil {
					go f.session(channel, requests)
				}
			}
		}()
	}
}

func (f *FakeGuest) session(channel ssh.Channel, requests <-chan *ssh.Request) {
	defer channel.Close()
	for r := range requests {
		r.Reply(r.Type == "exec", nil)
		if r.Type != "exec" {
			continue
		}
		var line struct{ Text string }
		ssh.Unmarshal(r.Payload, &line)
		if env := f.stream.Load(); env != nil {
			channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Code uint32 }{uint32(runUnchanged(channel, line.Text, *env))}))
			return
		}
		if strings.Contains(line.Text, "platform-python") { // guestd would change this machine
			io.WriteString(channel, "\036")
			channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Code uint32 }{97}))
			return
		}
		input, _ := io.ReadAll(channel)
		cmd := f.Command(line.Text)
		var out bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(f.Place.Replace(string(input))), &out, channel.Stderr()
		var exit *exec.ExitError
		if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
			return
		}
		io.WriteString(channel, strings.ReplaceAll(out.String(), f.Root, ""))
		channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Code uint32 }{uint32(cmd.ProcessState.ExitCode())}))
		return
	}
}

// Boots begins a boot, as far as the host sees one.
func (f *FakeGuest) Boots() {
	f.t.Helper()
	f.Write("state", "running\n")
	f.Runs(`echo "[    1.0] cloud-init[1]: Cloud-init v. 22.4.2 running 'init-local' at noon" > /dev/console; echo message @cloud-init > /dev/virtio-ports/org.ciao.progress`)
}

// Runs runs a shell command that must succeed.
func (f *FakeGuest) Runs(text string) {
	f.t.Helper()
	if out, err := f.Command(text).CombinedOutput(); err != nil {
		f.t.Fatalf("%s: %v: %s", text, err, out)
	}
}

// Connect logs in.
func (f *FakeGuest) Connect() *guest.Client {
	f.t.Helper()
	address := netip.MustParseAddrPort(f.Listener.Addr().String())
	client, err := guest.Wait(f.t.Context(), guest.Access{Address: address, User: "me", Key: f.Host.Signer, HostKey: f.Host.Signer.PublicKey()})
	require.NoError(f.t, err)
	f.t.Cleanup(func() { client.Close() })
	return client
}
