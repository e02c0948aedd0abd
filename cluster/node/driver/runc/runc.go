// Package runc has the OCI runtime helpers that the process driver and the sandbox share.
package runc

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"runtime"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
)

// SystemPaths lists where a node has its programs and libraries: directories, or links into /usr.
func SystemPaths() []string {
	return []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32"}
}

// Programs finds the programs that processes and sandboxes need: an OCI runtime, and a statically
// linked init. The error is of class cluster.ErrNotFound and says what to install.
func Programs() (runtime, init string, err error) {
	if runtime = find("runc"); runtime == "" {
		return "", "", fmt.Errorf("%w: processes need the program runc: run `singlevm install`, or install the package runc", cluster.ErrNotFound)
	}
	if init = find("tini-static", "docker-init"); init == "" {
		return "", "", fmt.Errorf("%w: processes need the program tini-static or docker-init: run `singlevm install`, or install the package tini", cluster.ErrNotFound)
	}
	return runtime, init, nil
}

// find searches PATH, /usr/sbin and /usr/libexec/docker.
func find(names ...string) string {
	for _, name := range names {
		for _, candidate := range []string{name, "/usr/sbin/" + name, "/usr/libexec/docker/" + name} {
			if found, err := exec.LookPath(candidate); err == nil {
				return found
			}
		}
	}
	return ""
}

// Complaint returns the last error in the runtime's log.
func Complaint(log string) (words string) {
	data, err := os.ReadFile(log)
	if err != nil {
		return ""
	}
	for line := range bytes.Lines(data) {
		var entry struct{ Level, Msg string }
		if json.Unmarshal(line, &entry) == nil && entry.Level == "error" {
			words = entry.Msg
		}
	}
	return words
}

// WithoutKeyrings filters out the kernel's keyrings, as the Docker Engine does. They belong to a
// user id, which the processes of several tenants may share (user-keyring(7)).
func WithoutKeyrings() *specs.LinuxSeccomp {
	errno := uint(unix.ENOSYS)
	return &specs.LinuxSeccomp{
		DefaultAction: specs.ActAllow,
		// a program of an architecture that is not listed would be killed
		Architectures: map[string][]specs.Arch{
			"amd64": {specs.ArchX86_64, specs.ArchX86, specs.ArchX32},
			"arm64": {specs.ArchAARCH64, specs.ArchARM},
		}[runtime.GOARCH],
		Syscalls: []specs.LinuxSyscall{
			{Names: []string{"add_key", "keyctl", "request_key"}, Action: specs.ActErrno, ErrnoRet: &errno},
		},
	}
}

// Readable returns a read-only, non-recursive bind mount of a file or directory on the node.
func Readable(source, destination string) specs.Mount {
	return specs.Mount{Destination: destination, Type: "bind", Source: source, Options: []string{"bind", "ro", "nosuid", "nodev"}}
}
