package vmtest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/internal/wait"
)

// EmptyDisks gives every instance a disk with nothing on it: a guest that never answers, on a real
// QEMU.
type EmptyDisks struct{ Dir string }

// Ensure returns the empty disk.
func (e EmptyDisks) Ensure(ctx context.Context, _ image.Request, _ image.Report) (image.Image, error) {
	path := filepath.Join(e.Dir, "empty.qcow2")
	if _, err := os.Stat(path); err == nil {
		return image.Image{Name: "empty", Disk: path, Format: "qcow2"}, nil
	}
	temporary := fmt.Sprintf("%s-%d-%p", path, os.Getpid(), &e)
	if out, err := exec.CommandContext(ctx, "qemu-img", "create", "-q", "-f", "qcow2", temporary, "64M").CombinedOutput(); err != nil {
		return image.Image{}, fmt.Errorf("%w: %s", err, out)
	}
	return image.Image{Name: "empty", Disk: path, Format: "qcow2"}, os.Rename(temporary, path)
}

// Fetch returns the empty disk.
func (e EmptyDisks) Fetch(ctx context.Context, _ image.Source, r image.Report) (image.Image, error) {
	return e.Ensure(ctx, image.Request{}, r)
}

// Tiny returns the empty disk.
func (e EmptyDisks) Tiny(ctx context.Context, r image.Report) (image.Image, error) {
	return e.Ensure(ctx, image.Request{}, r)
}

// List returns no images.
func (EmptyDisks) List() ([]image.Stored, error) { return nil, nil }

// Self returns a command that runs the test binary with a variable set.
func Self(variable, value string) *exec.Cmd {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), variable+"="+value)
	return cmd
}

// Gone reports whether a process has ended.
func Gone(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err != nil || strings.Contains(string(b), ") Z ")
}

// HostKey is the key that the guest has made for itself.
func HostKey(t *testing.T, address netip.AddrPort) (line string) {
	t.Helper()
	config := &ssh.ClientConfig{User: "nobody", HostKeyAlgorithms: []string{ssh.KeyAlgoED25519}, Timeout: time.Second,
		HostKeyCallback: func(_ string, _ net.Addr, key ssh.PublicKey) error {
			line = string(ssh.MarshalAuthorizedKey(key))
			return nil
		}}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // others may keep the host busy
	defer cancel()
	for wait.Sleep(ctx, 100*time.Millisecond) == nil {
		conn, err := net.DialTimeout("tcp", address.String(), time.Second)
		if err != nil {
			continue
		}
		conn.SetDeadline(time.Now().Add(20 * time.Second))
		ssh.NewClientConn(conn, "", config) // which refuses nobody
		conn.Close()
		if line != "" {
			return line
		}
	}
	t.Fatal("the guest's SSH server does not answer")
	return ""
}

// TinyUserData is the cloud-config of a tiny guest that accepts a key as root and has a stand-in
// for sudo.
func TinyUserData(publicKey string) string {
	return "#cloud-config\nssh_authorized_keys: ['" + strings.TrimSpace(publicKey) + "']\n" +
		"write_files:\n- {path: /usr/bin/sudo, permissions: '0755', content: \"#!/bin/sh\\n[ \\\"$1\\\" != -n ] || shift\\nexec \\\"$@\\\"\\n\"}\n"
}
