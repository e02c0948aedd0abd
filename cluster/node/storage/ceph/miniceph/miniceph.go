// Package miniceph creates the smallest real Ceph cluster, for singlevm and for tests. It has one
// monitor, and one OSD with BlueStore in a sparse file. The caller runs the daemons.
package miniceph

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"text/template"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/internal/child"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Pool is the cluster's pool, and User the client that may use it for RBD.
const (
	Pool = "volumes"
	User = "ciao"
)

// commandLimit bounds each command, also on a busy machine.
const commandLimit = 2 * time.Minute

//go:embed ceph.conf
var configuration string

// Cluster is a Ceph cluster whose files are all in one directory.
type Cluster struct{ Directory string }

func (c Cluster) file(name string) string { return filepath.Join(c.Directory, name) }

// Configuration returns the path of ceph.conf, which everybody may read.
func (c Cluster) Configuration() string { return c.file("ceph.conf") }

// Keyring returns the path of the key of [User].
func (c Cluster) Keyring() string { return c.file(User + ".keyring") }

// AdminKeyring returns the path of the administrator's key.
func (c Cluster) AdminKeyring() string { return c.file("admin.keyring") }

// MonitorCommand returns the command that runs the monitor in the foreground.
func (c Cluster) MonitorCommand() []string {
	return []string{"ceph-mon", "--conf", c.Configuration(), "-i", "a", "-f"}
}

// OSDCommand returns the command that runs the OSD in the foreground.
func (c Cluster) OSDCommand() []string {
	return []string{"ceph-osd", "--conf", c.Configuration(), "-i", "0", "-f"}
}

// Created reports whether Create has completed.
func (c Cluster) Created() bool {
	_, err := os.Stat(c.file("created"))
	return err == nil
}

// Create creates the cluster's files, unless that was done before. It discards what an interrupted
// call has left. Both daemons will listen on the monitor's IP address.
func (c Cluster) Create(ctx context.Context, monitor netip.AddrPort) error {
	if _, err := os.Stat(c.file("created")); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	id := uuid.NewString()
	if err := c.configure(id, monitor); err != nil {
		return fmt.Errorf("configure Ceph: %w", err)
	}
	if err := c.createMonitor(ctx, id, monitor); err != nil {
		return err
	}
	if err := c.withMonitor(ctx, c.createOSDAndPool); err != nil {
		return err
	}
	return statefile.Write(c.file("created"), nil, true)
}

func (c Cluster) configure(id string, monitor netip.AddrPort) error {
	var text bytes.Buffer
	err := template.Must(template.New("").Parse(configuration)).Execute(&text, struct {
		Cluster
		ID      string
		Monitor netip.AddrPort
	}{c, id, monitor})
	// QEMU reads the configuration, and is not root.
	err = errors.Join(err, os.MkdirAll(c.Directory, 0o711), os.Chmod(c.Directory, 0o711))
	for _, name := range []string{"mon", "osd"} {
		err = errors.Join(err, os.RemoveAll(c.file(name)), os.Mkdir(c.file(name), 0o700))
	}
	return errors.Join(err, os.WriteFile(c.Configuration(), text.Bytes(), 0o644))
}

func (c Cluster) createMonitor(ctx context.Context, id string, address netip.AddrPort) error {
	monmap, keyring := c.file("monmap"), c.file("mon.keyring")
	key := func(file, name, mon, osd string) []string {
		return []string{"ceph-authtool", "--create-keyring", file, "--gen-key", "-n", name, "--cap", "mon", mon, "--cap", "osd", osd}
	}
	return runAll(ctx,
		key(keyring, "mon.", "allow *", "allow *"),
		key(c.AdminKeyring(), "client.admin", "allow *", "allow *"),
		key(c.Keyring(), "client."+User, "profile rbd", "profile rbd"),
		key(c.file("osd/keyring"), "osd.0", "allow profile osd", "allow *"),
		[]string{"ceph-authtool", keyring, "--import-keyring", c.AdminKeyring()},
		[]string{"ceph-authtool", keyring, "--import-keyring", c.Keyring()},
		[]string{"ceph-authtool", keyring, "--import-keyring", c.file("osd/keyring")},
		[]string{"monmaptool", "--create", "--clobber", "--addv", "a", fmt.Sprintf("[v2:%s]", address), "--fsid", id, monmap},
		append(c.MonitorCommand(), "--mkfs", "--monmap", monmap, "--keyring", keyring))
}

// withMonitor runs the monitor while it calls do.
func (c Cluster) withMonitor(ctx context.Context, do func(context.Context) error) error {
	done := errors.New("done")
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return runAll(ctx, c.MonitorCommand()) })
	group.Go(func() error {
		if err := do(ctx); err != nil {
			return err
		}
		return done
	})
	if err := group.Wait(); !errors.Is(err, done) {
		return err
	}
	return nil
}

func (c Cluster) createOSDAndPool(ctx context.Context) error {
	id := uuid.NewString()
	return runAll(ctx,
		append(c.OSDCommand(), "--mkfs", "--no-mon-config", "--osd-uuid", id),
		c.asAdmin("ceph", "osd", "new", id),
		c.asAdmin("ceph", "osd", "pool", "create", Pool, "8"))
}

// Await waits until the running daemons serve the pool, and prepares it for RBD.
func (c Cluster) Await(ctx context.Context) error {
	_, err := c.Admin(ctx, "rbd", "pool", "init", Pool)
	return err
}

// Admin runs one of Ceph's clients as the administrator, and returns its standard output.
func (c Cluster) Admin(ctx context.Context, program string, args ...string) (string, error) {
	return run(ctx, c.asAdmin(program, args...))
}

func (c Cluster) asAdmin(program string, args ...string) []string {
	return append([]string{program, "--conf", c.Configuration()}, args...)
}

func runAll(ctx context.Context, commands ...[]string) error {
	for _, words := range commands {
		if _, err := run(ctx, words); err != nil {
			return err
		}
	}
	return nil
}

func run(ctx context.Context, words []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	command := exec.CommandContext(ctx, words[0], words[1:]...)
	command.Env = append(os.Environ(), "CEPH_ARGS=") // it could name another cluster
	out, err := child.Output(ctx, command)
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(words, " "), err)
	}
	return string(out), nil
}
