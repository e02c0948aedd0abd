// Package driver is the contract between the launcher and what carries an instance: the Docker
// Engine, QEMU, a runtime for processes, or an agent for a CNCI. Package drivertest checks what
// every driver guarantees. Start reading at [Driver].
package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/storage"
)

// Instance is all that a driver has to know of an instance.
type Instance struct {
	ID         string
	Generation uint64
	Name       string // host name
	Tenant     string
	Kind       cluster.Kind
	Spec       cluster.WorkloadSpec // with its defaults
	Privileged bool
	Network    Network
	Directory  string // the instance's own directory on the node; exists, mode 0700
	// the uploaded image that it starts from; nil: the driver finds the image by Spec.Image
	Image *Image
	// Pin is the version of Spec.Image that a new container gets. If that cannot be had, Create
	// uses another, or with PinRequired fails with cluster.CauseImage.
	Pin         cluster.ImagePin `json:",omitzero"`
	PinRequired bool             `json:",omitempty"`
	// A container whose newer generation has another Root, but not zero, starts from its image
	// again, with the VOLUME directories that it had. Its Spec and Image may differ in any way.
	Root uint64 `json:",omitempty"`
	// in order; a newer generation may have others
	Volumes []Volume
	// those of Spec's grants that the tenant has on this node
	Grants []Grant `json:",omitempty"`
	// for programs that read the engine's metadata; a change is no reason to recreate anything
	Owners cluster.OwnerNames `json:",omitzero"`
	// Secrets is a directory in memory that WriteSecrets has filled; empty without Spec.Secrets. It
	// is the same in every generation, and is filled from Create to the last run. The driver shows
	// it at cluster.SecretsDirectory, and must not copy it to a disk.
	Secrets string `json:",omitempty"`
	// Login, if not nil, fetches the tenant's credentials for the registry of Spec.Image; they are
	// nil if it has none. Create calls it before each pull, and must not store or log the result.
	Login func(context.Context) (*cluster.Credentials, error) `json:"-"`
	// KeepLog, if not nil, is called before Create replaces a carrier and so discards its log.
	KeepLog func(context.Context) `json:"-"`
	// Created, if not nil, is called with the path of each directory that Create makes in a grant.
	Created func(path string) `json:"-"`
}

// Image is the content of an uploaded image on the node. The file never changes, is readable by
// everybody, and stays as long as the instance.
type Image struct {
	cluster.ImageContent
	Path string
}

// Volume is an instance's volume on the node.
type Volume struct {
	ID       string
	Name     string        // for messages
	Place    storage.Place // already checked
	Target   string        // where the instance finds the files
	ReadOnly bool
	// the file or directory in the volume that appears at Target; empty for its root
	Subpath string `json:",omitempty"`
	// other instances may be changing its content at any time
	Shared bool `json:",omitempty"`
	// it gets no copy of the files at Target, even if it is empty
	NoCopy bool `json:",omitempty"`
}

// Network is the instance's place in its tenant's subnet. The port exists before Create and before
// every Start, because a carrier that dies may take its end of the port with it.
type Network struct {
	Subnet    string
	Prefix    netip.Prefix
	Gateway   netip.Addr // also the DNS server
	Prefix6   netip.Prefix
	Gateway6  netip.Addr // beside Prefix6; both are invalid if the subnet has no IPv6
	Domain    string     // DNS search domain
	MAC       string
	Addresses []netip.Addr
	// the link that the carrier takes, in the namespace of the engine (containers) or of the node
	// (tap)
	Port string
	MTU  int
}

// Place is an address of an instance with what is necessary to configure it.
type Place struct {
	Address netip.Prefix // with the length of the subnet's prefix
	Gateway netip.Addr   // of the same family
}

// Places are the instance's addresses in order, each with the gateway of its family.
func (n Network) Places() []Place {
	var places []Place
	for _, address := range n.Addresses {
		prefix, gateway := n.Prefix, n.Gateway
		if address.Is6() {
			prefix, gateway = n.Prefix6, n.Gateway6
		}
		places = append(places, Place{netip.PrefixFrom(address, prefix.Bits()), gateway})
	}
	return places
}

// Condition is the state of a carrier.
type Condition string

// Conditions of a carrier.
const (
	Created Condition = "created" // exists, and has not been started in this generation
	Running Condition = "running"
	Ended   Condition = "ended" // ran, and does not run
	Absent  Condition = "absent"
)

// Status is the state of one instance's carrier.
type Status struct {
	ID         string
	Generation uint64 // of the Create that made the carrier
	Condition  Condition
	ExitCode   *int // when Ended, if known
	// Reason comes from the carrier. When Ended it says why, such as out of memory. When Running it
	// says what keeps the instance from working, if anything.
	Reason string
	// Interrupted means that the instance did not end by itself: its engine or the machine went
	// down. The launcher starts it again, unless it knows that the instance was asked to stop. The
	// carrier does not know that, because it does not remember who sent the signal.
	Interrupted bool
	// Killed means that Stop killed the instance after the grace time. It has to be right only
	// directly after Stop returns.
	Killed bool
	// ImageVolumes means that a container has an anonymous volume for a VOLUME of its image,
	// mounted or covered. An empty one counts, because the container may write to it at any time.
	ImageVolumes bool
	// VolumePaths are the targets of those that are mounted, in order.
	VolumePaths []string
	// Covered means that attached volumes cover all of those.
	Covered bool
	// Empty means that the container has ended, and that all of those are mounted and empty.
	Empty    bool
	Started  time.Time
	Finished time.Time
	// Pin identifies the image from a registry that a container was made from; zero if unknown.
	Pin cluster.ImagePin
}

// RunningIDs lists the instances that run.
func RunningIDs(all []Status) (ids []string) {
	for _, status := range all {
		if status.Condition == Running {
			ids = append(ids, status.ID)
		}
	}
	return ids
}

// Driver runs instances of one kind on one node.
//
// The launcher calls a driver for one instance from one goroutine at a time, and for different
// instances from many. A driver keeps no state beside that of its carriers: after a restart List
// finds every carrier with this node's mark.
//
// Every call can be repeated. Delete removes all that a failed or cancelled Create left, and
// succeeds if nothing is there. Status is never older than the last call that returned. Errors have
// a class of package cluster and include the carrier's own message. A carrier that does not answer
// is cluster.ErrUnavailable within the context's deadline, and does not block other instances.
type Driver interface {
	// Kind is the kind of instances that the driver runs.
	Kind() cluster.Kind

	// Create makes the carrier without starting it: it fetches the image and prepares the disks. It
	// reports its steps to progress until it returns. A carrier of the same generation stays as it
	// is. One of an older generation is stopped and brought to the new one; it keeps its disk. One
	// of a newer generation is cluster.ErrConflict.
	Create(ctx context.Context, instance Instance, progress func(step, message string)) error

	// Start starts a created or ended carrier, and does nothing to a running one. One that was
	// never created is cluster.ErrNotFound.
	Start(ctx context.Context, id string) error

	// Stop asks the carrier to end, kills it after the grace time, and returns when it has ended.
	// It does nothing to one that does not run.
	Stop(ctx context.Context, id string, grace time.Duration) error

	// Delete removes the carrier, running or not, and everything that it owns.
	Delete(ctx context.Context, id string) error

	// Status looks at one instance. An unknown one is Absent, without an error.
	Status(ctx context.Context, id string) (Status, error)

	// List lists all carriers of this driver on this node.
	List(ctx context.Context) ([]Status, error)

	// Watch sends the id of every instance whose status may have changed, so that the receiver asks
	// Status. An empty id means that changes may have been missed, so that the receiver asks List.
	// The channel is closed when ctx ends.
	Watch(ctx context.Context) <-chan string
}

// Storer is a driver whose instances can have volumes.
type Storer interface {
	Stores(content cluster.VolumeContent) bool
}

// Attacher is a Storer that can attach volumes to running instances and detach them. An instance
// that does not run is cluster.ErrUnavailable, because it may run again. After that error the
// result is unknown, and the call can be repeated or reversed. After any other error nothing has
// changed.
type Attacher interface {
	Storer

	// Attach attaches a volume. The instance keeps it when it restarts in this generation.
	// Attaching it again does nothing. An instance that can have no more volumes is
	// cluster.ErrConflict.
	Attach(ctx context.Context, id string, volume Volume) error

	// Attached says whether an instance has a volume, by its id. Such an instance must not be
	// fenced off from a shared volume.
	Attached(ctx context.Context, id, volume string) (bool, error)

	// Detach detaches a volume, by its id, and returns when the instance has released it. An
	// instance that does not release it is cluster.ErrConflict. Detaching a volume that the
	// instance does not have does nothing.
	Detach(ctx context.Context, id, volume string) error
}

// Confirmer is an Attacher that can keep an instance from volumes that it has already opened. Only
// then can a node be sure that no other node has taken over a volume in shared storage. A nil
// confirm is not called.
type Confirmer interface {
	Attacher

	// StartConfirmed is like Start. It calls confirm when the volumes are open, and runs the
	// instance only if that succeeds.
	StartConfirmed(ctx context.Context, id string, confirm func(context.Context) error) error

	// AttachConfirmed is like Attach. It calls confirm when the volume is open, and gives it to the
	// instance only if that succeeds.
	AttachConfirmed(ctx context.Context, id string, volume Volume, confirm func(context.Context) error) error
}

// Sampler is a driver that knows what its instances use.
type Sampler interface {
	// Statistics samples the given instances, without those that it cannot sample. It also marks
	// those that exceed their memory reservation as the OOM killer's first victims.
	Statistics(ctx context.Context, ids []string) ([]cluster.InstanceStatistics, error)
}

// Pinger is a driver whose engine is another program, which may freeze.
type Pinger interface {
	// Ping returns an error unless the engine answers. It costs little.
	Ping(ctx context.Context) error
}

// Housed is a driver whose carriers need space on a disk that is not the launcher's.
type Housed interface {
	// Full says in one sentence why that disk has no room for another carrier; empty when it has,
	// or when that is unknown.
	Full(ctx context.Context) string
}

// ImageCollector is a driver that can remove the images that it has pulled.
type ImageCollector interface {
	// CollectImages removes unused ones, least recently used first, while short returns true. It
	// keeps the images of the needed instances, of which it reads Tenant, Spec.Image and Image.
	CollectImages(ctx context.Context, needed []Instance, short func() bool) error
}

// Puller is a driver that pulls images from registries.
type Puller interface {
	// Pull fetches an instance's image as Create would, and creates nothing. It uses the instance's
	// Tenant, Login, Pin, PinRequired, Spec.Image and Spec.Pull.
	Pull(ctx context.Context, instance Instance) error
}

// TagResolver is a driver whose images have tags.
type TagResolver interface {
	// ResolveTag identifies the image that an instance without a pin would get. It pulls nothing,
	// and uses the instance's Tenant and Spec.Image. The result is zero if there is none.
	ResolveTag(ctx context.Context, instance Instance) (cluster.ImagePin, error)
}

// Logger is a driver that keeps what its instances print.
type Logger interface {
	// Logs writes the last lines that the instance printed to w; all of them if lines is negative.
	// With follow it continues until the instance or ctx ends.
	Logs(ctx context.Context, id string, lines int, follow bool, w io.Writer) error
}

// WholeLog, as the lines of Logs, asks for the output from its first byte, without notices of gaps.
// If some may have been dropped, Logs writes the rest and then returns ErrLogIncomplete.
const WholeLog = -2

// ErrLogIncomplete is the result of a WholeLog that may have a gap.
var ErrLogIncomplete = fmt.Errorf("%w: the instance printed faster than its log was read, and a node keeps only the last few MiB; "+
	"write large output to a volume, or use `ciao exec`, which loses nothing", cluster.ErrTooLarge)

// Executor is a driver that executes commands in running instances.
type Executor interface {
	// Exec executes a command in the instance and returns its exit code. When ctx ends, the command
	// is asked to end and then killed, and Exec returns within a few seconds. An instance that does
	// not run is cluster.ErrConflict.
	Exec(ctx context.Context, id string, e Execution) (exitCode int, err error)
}

// OneOffRunner is a driver that runs one-off containers; see cluster.OneOff.
type OneOffRunner interface {
	// AttachMain connects e to the main process of a created instance, and calls attached, after
	// which the instance may start. It returns at the end of the output. The instance keeps running
	// when ctx ends. Only the streams and terminal sizes of e apply.
	AttachMain(ctx context.Context, id string, e Execution, attached func()) error

	// ImageDigests identifies the image of a created instance. Two images are the same if they have
	// a digest in common, also on different nodes.
	ImageDigests(ctx context.Context, id string) ([]string, error)
}

// ImageChecker is a driver whose images can have a health check.
type ImageChecker interface {
	// ImageCheck returns the check of a created instance's image, without defaults or bounds. It
	// has no command if the image has none.
	ImageCheck(ctx context.Context, id string) (cluster.Health, error)
}

// Signaller is a driver that sends signals to running instances.
type Signaller interface {
	// Signal sends a signal to the main process. An instance that does not run is
	// cluster.ErrConflict.
	Signal(ctx context.Context, id string, number int) error
}

// Consoler is a driver whose instances have a console for one user at a time.
type Consoler interface {
	// Console connects a user to the console of a running instance until the instance ends, which
	// is no error, or ctx does. The end of the input does not end it. It returns
	// cluster.ErrConflict if the instance does not run, if somebody else has the console, or if
	// somebody else takes it over.
	Console(ctx context.Context, id string, seat Seat) error
}

// Seat is the user of a console.
type Seat struct {
	User     string    // named to other users of the console; may be empty
	Takeover bool      // take the console from its present user instead of being refused
	Input    io.Reader // may be read a little longer than Console runs
	Output   io.Writer // a write that blocks is abandoned when Console returns
}

// Execution is a command with its input and output.
type Execution struct {
	Command []string
	TTY     bool // on a terminal of its own; all output goes to Stdout
	// of the terminal at first; zero: the carrier chooses
	Size   cluster.TerminalSize
	Resize <-chan cluster.TerminalSize // later sizes; may be nil
	// nil: no input; may be read a little longer than Exec runs
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	// User and Directory, if set, replace the instance's. Only containers accept a User.
	User, Directory string
	Environment     []string // NAME=VALUE; added to the instance's
	// Detach, for containers only, means that Exec returns once the command has started. It has no
	// input or output.
	Detach bool
	// Kill means that the command and its children are killed as soon as ctx ends.
	Kill bool
}

// Classify gives an error a class of package cluster, which tells the launcher whether a retry or
// another node can help. What a driver touches belongs to its node. So an error without a class
// becomes cluster.ErrNoCapacity if a disk is full, otherwise cluster.ErrUnavailable.
func Classify(err error) error {
	switch {
	case err == nil, slices.ContainsFunc(cluster.Classes(), func(class error) bool { return errors.Is(err, class) }):
		return err
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: the node's disk is full: %w", cluster.ErrNoCapacity, err)
	}
	return fmt.Errorf("%w: %w", cluster.ErrUnavailable, err)
}
