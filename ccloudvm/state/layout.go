package state

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/base"
	"github.com/ciaocloud/ciao/ccloudvm/egress"
	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/internal/diskspace"
	"github.com/ciaocloud/ciao/internal/sudo"
)

// On disk. Below Layout.State (XDG_DATA_HOME/ccloudvm):
//
//	id_ed25519, id_ed25519.pub   the key that opens every instance of the user
//	lock                         held while a name and an address are chosen
//	bases/                       the images that instances depend on (package base)
//	layers/                      cached set-ups (layer)
//	projects/ID.lock             held by `up` in a directory (package project)
//	runs/ID.lock                 held by `run --rm` while it needs its VM (Throwaway)
//	sandboxes/ID.json            the egress allow-list of a project (Sandbox)
//	instances/NAME.lock          held by the command that works on NAME; holds its pid and verb
//	instances/NAME/              mode 0700
//	    instance.json            what was asked for and decided (Record)
//	    run.json                 the supervisor's notes about the newest run (Run)
//	    events.jsonl             what the guest reported in that run, a guest.Report per line
//	    cloud-config             the rendered user data; may hold proxy passwords
//	    proxy.json proxy.lock    the guest's proxy and added CAs, if any (proxyNote)
//	    seed.iso disk.qcow2      what QEMU boots
//	    set-up.qcow2             a hard link to the disk during the set-up (SetUpDisk)
//	    bios                     the firmware, when the workload brings one
//	    console.log              everything the guest wrote on its serial line
//	    egress.log egress.log.1  the refused and failed requests of a sandbox
//	    egress-ca.pem            the CA of a sandbox with secrets, and its key
//	    egress-names             the addresses that a sandbox's DNS has given out (NamesFile)
//	    ccloudvm                 the program that QEMU runs for an older sandbox (HandOverFile)
//	    supervisor.log           the supervisor's log
//	    supervisor.lock          held by the supervisor
//	    runs.lock                held by it while it knows that the guest runs (voucher)
//	    ssh.config known_hosts   for OpenSSH and editors
//	    memory suspended.json    the saved state of a suspended guest (Suspension)
//	    ram                      the main RAM of that state, if it is split
//	    snapshots/NAME/          the memory of a snapshot: checkpoint.json, and files as in a layer
//	    checkpointing            exists while a checkpoint has the guest paused or unmounted
//	    visited                  exists once the user has run a command in the guest
//	    qemu.*                   package qemu's notes about the process
//
// Sockets have short paths of their own (qemu.SocketDir), and those of networks lie beside them
// (NetworkDir). Layout.Cache holds nothing that an existing instance needs.
const (
	KeyFile            = "id_ed25519"
	allocationLock     = "lock"
	InstancesDir       = "instances"
	LockSuffix         = ".lock"
	RecordFile         = "instance.json"
	RunFile            = "run.json"
	EventsFile         = "events.jsonl"
	UserDataFile       = "cloud-config"
	SeedFile           = "seed.iso"
	DiskFile           = "disk.qcow2"
	BIOSFile           = "bios"
	ConsoleFile        = "console.log"
	supervisorLogFile  = "supervisor.log"
	SupervisorLockFile = "supervisor.lock"
	RunsLockFile       = "runs.lock"
	MemoryFile         = "memory"
	RAMFile            = "ram"
	SuspendedFile      = "suspended.json"
	VisitedFile        = "visited"
	CheckpointFile     = "checkpoint.json"
	CheckpointingFile  = "checkpointing"

	SuperviseSocket = "supervise.qmp"
	CommandSocket   = "command.qmp"
	StatusSocket    = "status.qmp"
	ProgressSocket  = "progress"
	GuestdSocket    = "guestd" // QEMU's end of guestd's port, which only the supervisor uses
	RelaySocket     = "relay"  // where the supervisor relays guestd
	SecretsSocket   = "secrets"
	PortsSocket     = "ports"
)

// Layout says where a user's instances are stored.
type Layout struct {
	State string // instances and keys
	Cache string // images, downloads, probe results
}

// DefaultLayout returns ccloudvm's XDG directories. Under `sudo -E` it returns root's directories,
// so that no root-owned files end up in the user's home. It keeps the state directory if that is a
// custom XDG_DATA_HOME, or already contains instances of root.
func DefaultLayout(getenv func(string) string, home string) Layout {
	dir := func(variable, standard string) string {
		if v := getenv(variable); filepath.IsAbs(v) {
			return filepath.Join(v, "ccloudvm")
		}
		return filepath.Join(home, standard, "ccloudvm")
	}
	l := Layout{State: dir("XDG_DATA_HOME", ".local/share"), Cache: sudo.OwnDir(dir("XDG_CACHE_HOME", ".cache"), ".cache/ccloudvm")}
	const standard = ".local/share/ccloudvm"
	if l.State == filepath.Join(home, standard) && sudo.IsCallersHome(home) && !l.hasRootsInstance() {
		l.State = sudo.OwnDir(l.State, standard)
	}
	return l
}

// hasRootsInstance reports whether root has created an instance here, as releases up to 0.5 did.
func (l Layout) hasRootsInstance() bool {
	entries, _ := os.ReadDir(filepath.Join(l.State, InstancesDir)) // it may not exist
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.IsDir() && sudo.Owner(l.Dir(e.Name())) == 0 })
}

// Dir is the directory of an instance.
func (l Layout) Dir(name string) string { return filepath.Join(l.State, InstancesDir, name) }

// File is the path of a file in an instance's directory.
func (l Layout) File(name, file string) string { return filepath.Join(l.Dir(name), file) }

// ConsoleLog is the file that holds everything the guest wrote on its serial line.
func (l Layout) ConsoleLog(name string) string { return l.File(name, ConsoleFile) }

// SupervisorLog is the log of the instance's supervisor.
func (l Layout) SupervisorLog(name string) string { return l.File(name, supervisorLogFile) }

// SSHConfig is an OpenSSH configuration for the instance: ssh -F FILE NAME.
func (l Layout) SSHConfig(name string) string { return l.File(name, "ssh.config") }

// KeyFile is the private key that opens every instance.
func (l Layout) KeyFile() string { return filepath.Join(l.State, KeyFile) }

// Prepare creates the state directory.
func (l Layout) Prepare() error {
	if err := os.MkdirAll(filepath.Join(l.State, InstancesDir), 0o700); err != nil {
		return DirectoryError("cannot create the state directory", err)
	}
	return nil
}

// DirectoryError explains a failure to write to the state directory or the cache.
func DirectoryError(what string, err error) error {
	remedy := "set HOME to a directory that you can write to, or set XDG_DATA_HOME and XDG_CACHE_HOME"
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		remedy = "free some space"
	}
	return &ccloudvm.Error{Class: ccloudvm.ErrHost, Cause: err, Text: fmt.Sprintf("%s (%v): %s", what, err, remedy)}
}

// Bases is the store of the images that instances depend on.
func (l Layout) Bases() base.Store { return base.Store{Dir: filepath.Join(l.State, "bases")} }

// Image returns the image that an instance boots, with the paths of its base.
func (l Layout) Image(r *Record) image.Image {
	if r.Base == "" {
		return r.Image
	}
	return l.Bases().Image(r.Base, r.Image)
}

// Socket is the path of one of the instance's sockets.
func (l Layout) Socket(name, which string) string {
	dir, err := qemu.SocketDir(l.Dir(name))
	if err != nil {
		return ""
	}
	return dir + "/" + which
}

const (
	DockerSocket  = "docker" // in the instance's socket directory, which only its owner can enter
	DockerInGuest = "/var/run/docker.sock"
	DockerLimit   = time.Minute // after a boot, for the supervisor to log in and the engine to start
)

// A sandbox is an instance with an egress allow-list, whose supervisor is its network (ADR 143).

const (
	egressLogFile = "egress.log"
	NamesFile     = "egress-names" // see [egress.Names]

	DeviceSocket   = "eth0"     // QEMU's end of the network
	NetstackSocket = "netstack" // the supervisor's end

	// EgressSocket takes the connections of a sandbox on QEMU's user network (ADR 96).
	EgressSocket = "egress"
	// HandOverFile is the copy of ccloudvm that QEMU runs. The original may be deleted while the
	// guest runs, or be in a directory that the guest can write.
	HandOverFile = "ccloudvm"
)

// EgressLog returns the log of an instance's refused requests.
func (l Layout) EgressLog(name string) *egress.Log {
	return &egress.Log{Path: l.File(name, egressLogFile)}
}

// Layers is the store of cached set-ups.
func (l Layout) Layers() layer.Store { return layer.Store{Dir: filepath.Join(l.State, "layers")} }

// Below returns the backing file of an instance's disk.
func (l Layout) Below(r *Record) (path, format string) {
	if r.Layer != "" {
		return l.Layers().Path(r.Layer, layer.DiskFile), "qcow2"
	}
	return l.Image(r).Disk, r.Image.Format
}

// RemoveSockets removes the directory of an instance's sockets.
func (l Layout) RemoveSockets(name string) {
	if sockets, err := qemu.SocketDir(l.Dir(name)); err == nil {
		os.RemoveAll(sockets)
		os.Remove(filepath.Dir(sockets)) // when it was the last one
	}
}

// MinFreeMiB is the free disk space that a start needs. With less, QEMU would pause the guest in
// the middle of its set-up.
const MinFreeMiB = 1024

// FreeMiB is the free space of the disk that has a directory.
func FreeMiB(dir string) (int, error) {
	space, err := diskspace.Of(dir)
	return int(space.Free >> 20), err
}

// FreeMiB is the free disk space where instances are made, or will be.
func (l Layout) FreeMiB() (int, error) {
	if err := l.Prepare(); err != nil {
		return 0, err
	}
	return FreeMiB(l.State)
}

// SetUpDisk is a hard link to the disk of an instance that is being created. QEMU opens the disk by
// this name, which stays with the file that becomes a layer, while an overlay takes the disk's own
// name.
const SetUpDisk = "set-up.qcow2"

// A record has only the names, hosts and placeholders of secrets. The supervisor inherits their
// values from the command that starts it, and keeps them in memory (ADR 131).

const AuthorityFile = "egress-ca.pem"
