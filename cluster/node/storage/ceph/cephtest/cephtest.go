// Package cephtest runs a real Ceph cluster for tests: a monitor, and an OSD with BlueStore in a
// file.
package cephtest

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/storage/ceph/miniceph"
	"github.com/ciaocloud/ciao/internal/require"
)

// Pool is the pool that a cluster begins with, and User who may use it for RBD.
const (
	Pool = miniceph.Pool
	User = miniceph.User
)

// Cluster is a running Ceph cluster.
type Cluster struct {
	Configuration string // everybody may read it
	Keyring       string // of User
	ceph          miniceph.Cluster
}

// Start runs a cluster that ends with the test.
func Start(t testing.TB) Cluster {
	t.Helper()
	return StartAt(t, "127.0.0.1")
}

// StartAt is like Start, but the daemons listen on another of the machine's IPv4 addresses.
func StartAt(t testing.TB, host string) Cluster {
	t.Helper()
	require.Ceph(t)
	// QEMU is not root, and could not enter t.TempDir.
	directory, err := os.MkdirTemp("", "ciao-ceph-")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(directory) })
	ceph := miniceph.Cluster{Directory: directory}
	require.NoError(t, ceph.Create(t.Context(), freeAddress(t, host)))
	for _, words := range [][]string{ceph.MonitorCommand(), ceph.OSDCommand()} {
		background(t, words[0], words[1:]...)
	}
	require.NoError(t, ceph.Await(t.Context()))
	return Use(ceph)
}

// Use gives a test access to a cluster that something else runs, such as singlevm.
func Use(ceph miniceph.Cluster) Cluster {
	return Cluster{Configuration: ceph.Configuration(), Keyring: ceph.Keyring(), ceph: ceph}
}

// CreatePool makes a pool for RBD images; it waits until that works.
func (c Cluster) CreatePool(t testing.TB, name string) {
	t.Helper()
	c.Ceph(t, "osd", "pool", "create", name, "8")
	c.RBD(t, "pool", "init", name)
}

// Ceph runs the program ceph as the administrator.
func (c Cluster) Ceph(t testing.TB, args ...string) string {
	t.Helper()
	return c.admin(t, "ceph", args)
}

// RBD runs the program rbd as the administrator.
func (c Cluster) RBD(t testing.TB, args ...string) string {
	t.Helper()
	return c.admin(t, "rbd", args)
}

func (c Cluster) admin(t testing.TB, program string, args []string) string {
	t.Helper()
	out, err := c.ceph.Admin(context.WithoutCancel(t.Context()), program, args...)
	require.NoError(t, err)
	return out
}

func freeAddress(t testing.TB, host string) netip.AddrPort {
	t.Helper()
	listener, err := net.Listen("tcp", host+":0")
	require.NoError(t, err)
	defer listener.Close()
	return netip.MustParseAddrPort(listener.Addr().String())
}

// background runs a program until the end of the test.
func background(t testing.TB, program string, args ...string) {
	t.Helper()
	command := exec.Command(program, args...)
	var complaints bytes.Buffer
	command.Stderr = &complaints
	require.NoError(t, command.Start())
	t.Cleanup(func() {
		command.Process.Kill()
		command.Wait()
		if t.Failed() {
			t.Logf("%s said: %s", program, &complaints)
		}
	})
}
