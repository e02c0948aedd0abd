package ceph

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/child"
	"github.com/ciaocloud/ciao/internal/clip"
)

// errBusy means that somebody has the image open.
var errBusy = fmt.Errorf("%w: somebody has it open", cluster.ErrUnavailable)

const (
	connectLimit = 15 * time.Second // how long a program tries to connect to Ceph
	// for commands that copy nothing, because a broken Ceph blocks them for ever
	commandLimit = 2 * time.Minute
)

var errUnanswered = fmt.Errorf("%w: Ceph did not answer", cluster.ErrUnavailable)

func (d *Driver) scaled(limit time.Duration) time.Duration {
	return time.Duration(float64(limit) * max(d.TimeScale, 1))
}

// seconds scales a timeout, and formats it for Ceph's options.
func (d *Driver) seconds(limit time.Duration) string {
	return fmt.Sprintf("%.0f", d.scaled(limit).Seconds())
}

func (d *Driver) withCommandLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := d.scaled(commandLimit)
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("%w within %s; `ceph status` shows why", errUnanswered, limit))
}

// rbd runs Ceph's program for images.
func (d *Driver) rbd(ctx context.Context, args ...string) ([]byte, error) {
	limited := ctx
	if args[0] != "rm" && args[0] != "flatten" { // these take long for a large volume
		var cancel context.CancelFunc
		limited, cancel = d.withCommandLimit(ctx)
		defer cancel()
	}
	said, err := d.run(limited, "rbd", slices.Concat(d.login(), []string{"--client-mount-timeout=" + d.seconds(connectLimit)}, args), nil)
	if errors.Is(err, errUnanswered) {
		return nil, cmp.Or(d.room(ctx), err)
	}
	return said, err
}

// transfer runs a command of rbd that may take long. Each of its requests has a deadline.
func (d *Driver) transfer(ctx context.Context, input *os.File, w io.Writer, args ...string) error {
	limits := []string{"--client-mount-timeout=" + d.seconds(connectLimit), "--rados-osd-op-timeout=" + d.seconds(commandLimit)}
	return d.stream(ctx, "rbd", slices.Concat(d.login(), limits, args, []string{"--no-progress"}), input, w)
}

// query runs rbd, and decodes its output.
func (d *Driver) query(ctx context.Context, out any, args ...string) error {
	said, err := d.rbd(ctx, append(args, "--format", "json")...)
	if err == nil && json.Unmarshal(said, out) != nil {
		return fmt.Errorf("%w: `rbd %s` says %.100q", cluster.ErrUnavailable, args[0], said)
	}
	return err
}

// rados runs Ceph's program for objects.
func (d *Driver) rados(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := d.withCommandLimit(ctx)
	defer cancel()
	where := []string{"--client-mount-timeout=" + d.seconds(connectLimit), "--pool", d.config.Pool, "--namespace", d.config.Namespace}
	return d.run(ctx, "rados", slices.Concat(d.login(), where, args), nil)
}

// ceph runs Ceph's program for the cluster.
func (d *Driver) ceph(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := d.withCommandLimit(ctx)
	defer cancel()
	return d.run(ctx, "ceph", slices.Concat(d.login(), []string{"--connect-timeout", d.seconds(connectLimit)}, args), nil)
}

func (d *Driver) login() []string {
	return []string{"--conf", d.config.Configuration, "--id", d.config.User, "--keyring", d.config.Keyring}
}

// options describe a block device to qemu-img.
type options [][2]string

func (o options) String() string {
	var all []string
	for _, option := range o {
		all = append(all, option[0]+"="+strings.ReplaceAll(option[1], ",", ",,"))
	}
	return strings.Join(all, ",")
}

// options describe an image of this driver to qemu-img. The key is the object "key".
func (d *Driver) options(id string) options {
	o := options{
		{"driver", "raw"}, {"file.driver", "rbd"}, {"file.conf", d.config.Configuration}, {"file.pool", d.config.Pool}, {"file.image", id},
		{"file.user", d.config.User}, {"file.key-secret", "key"},
	}
	if d.config.Namespace != "" {
		o = append(o, [2]string{"file.namespace", d.config.Namespace})
	}
	return o
}

// keyObject passes the key to a program of QEMU, which has it as its descriptor 3.
const keyObject = "secret,id=key,format=base64,file=/proc/self/fd/3"

// copy copies a disk into a new image, which contains only zeros.
func (d *Driver) copy(ctx context.Context, source options, id string) error {
	key, err := d.key.File()
	if err != nil {
		return err
	}
	defer key.Close()
	_, err = d.run(ctx, "qemu-img", []string{
		"convert", "-q", "-n", "--target-is-zero", "--object", keyObject,
		"--image-opts", "--target-image-opts", "--", source.String(), d.options(id).String(),
	}, key)
	return err
}

// run is stream for a program with little output.
func (d *Driver) run(ctx context.Context, program string, args []string, file *os.File) ([]byte, error) {
	var out bytes.Buffer
	err := d.stream(ctx, program, args, file, &out)
	return out.Bytes(), err
}

// stream runs a program and classifies its error. The program dies with this process, even after
// SIGKILL, because nothing would track it afterwards. file becomes its descriptors 0 and 3.
func (d *Driver) stream(ctx context.Context, program string, args []string, file *os.File, w io.Writer) error {
	command := exec.CommandContext(ctx, program, args...)
	if file != nil {
		command.Stdin, command.ExtraFiles = file, []*os.File{file}
	}
	command.WaitDelay = d.scaled(time.Second)
	command.Env = append(os.Environ(), "CEPH_ARGS=")
	var unwritten error
	err := child.Run(ctx, command, func(output io.Reader) error {
		_, unwritten = io.Copy(w, output)
		return unwritten
	})
	switch {
	case err == nil, ctx.Err() != nil:
		return err
	case unwritten != nil:
		return unwritten
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("%w: the node needs the program %s; install it (Debian: ceph-common, qemu-utils)", cluster.ErrInvalid, program)
	}
	if failed, ok := errors.AsType[*child.Error](err); ok {
		return d.classify(program, failed.Err, failed.Stderr)
	}
	return d.classify(program, err, "")
}

// classify gives a program's error message a class. What is not certainly the fault of the volume
// or the settings may pass, so a retry can help.
func (d *Driver) classify(program string, failed error, said string) error {
	all := said
	said = lastLine(said)
	code := 0
	if exit := new(exec.ExitError); errors.As(failed, &exit) {
		code = exit.ExitCode()
	}
	switch {
	case strings.Contains(all, "opening pool"), strings.Contains(all, "opening default pool"):
		return fmt.Errorf("%w: Ceph has no pool %s, or client.%s may not use it; `ceph osd pool ls` lists the pools", cluster.ErrInvalid, d.config.Pool, d.config.User)
	case program == "rbd" && strings.Contains(said, "namespace") && strings.Contains(said, "does not exist"):
		return d.errNoNamespace()
	case strings.Contains(said, "unable to open config file"):
		return fmt.Errorf("%w: there is no configuration of Ceph at %s; copy it from the Ceph cluster", cluster.ErrInvalid, d.config.Configuration)
	case strings.Contains(said, "Unknown driver 'rbd'"), strings.Contains(said, "Unknown protocol 'rbd'"):
		return fmt.Errorf("%w: this node's QEMU has no driver for RBD; install it (Debian: qemu-block-extra)", cluster.ErrInvalid)
	case strings.Contains(said, "output file is smaller than input file"):
		return fmt.Errorf("%w: its initial content is larger than the volume", cluster.ErrInvalid)
	case strings.Contains(all, "failed to add image to trash: (28)"): // `rbd rm` then claims that the image does not exist
		return fmt.Errorf("%w: Ceph is too full to delete an image; ask an operator to raise its full ratio for a while", cluster.ErrNoCapacity)
	case strings.Contains(said, "No space left on device"), strings.Contains(said, "Disk quota exceeded"):
		return fmt.Errorf("%w: Ceph is full: %s", cluster.ErrNoCapacity, said)
	case program == "rbd" && strings.Contains(said, "connect to the cluster") && code != int(syscall.EACCES):
		// a wrong key looks the same
		return fmt.Errorf("%w: cannot reach Ceph: %s", cluster.ErrUnavailable, said)
	case code == int(syscall.EACCES), code == int(syscall.EPERM) && program == "rbd":
		return fmt.Errorf("%w: client.%s lacks permissions in Ceph; it needs the capabilities of `profile rbd`: %s", cluster.ErrPermission, d.config.User, said)
	case program == "rbd" && code == int(syscall.ENOENT), program == "rados" && strings.Contains(said, "(2) No such file"):
		return fmt.Errorf("%w: Ceph does not have it", cluster.ErrNotFound)
	case program == "rbd" && code == int(syscall.EBUSY):
		return errBusy
	}
	return fmt.Errorf("%w: %s: %w: %s", cluster.ErrUnavailable, program, failed, said)
}

func (d *Driver) errNoNamespace() error {
	return fmt.Errorf("%w: Ceph's pool %s has no namespace %s; create it with `rbd namespace create`", cluster.ErrInvalid, d.config.Pool, d.config.Namespace)
}

// lastLine is the last line of a program's output, at most 300 bytes. In the output of Ceph's
// programs it says the most.
func lastLine(said string) string {
	lines := strings.Split(strings.TrimSpace(said), "\n")
	return clip.Bytes(lines[len(lines)-1], 300, "")
}

const fullEvery = 30 * time.Second // a full Ceph blocks writers without a message

// whileRoom does something that needs space, and cancels it when Ceph becomes full.
func (d *Driver) whileRoom(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	defer func() {
		cancel(nil)
		<-watched
	}()
	go func() {
		defer close(watched)
		for tick := time.NewTicker(fullEvery); ; {
			select {
			case <-ctx.Done():
				tick.Stop()
				return
			case <-tick.C:
				if err := d.room(ctx); errors.Is(err, cluster.ErrNoCapacity) {
					cancel(err)
				}
			}
		}
	}()
	return do(ctx)
}

// Writable implements storage.Mounter.
func (d *Driver) Writable(ctx context.Context) error { return d.room(ctx) }

// room checks that Ceph accepts new data. The error is cluster.ErrNoCapacity if the cluster, the
// pool or the pool's quota is full.
func (d *Driver) room(ctx context.Context) error {
	said, err := d.ceph(ctx, "osd", "dump", "--format", "json")
	if err != nil {
		return err
	}
	var state struct {
		Flags string `json:"flags"`
		Pools []struct {
			Name  string `json:"pool_name"`
			Flags string `json:"flags_names"`
		} `json:"pools"`
	}
	if err := json.Unmarshal(said, &state); err != nil {
		return fmt.Errorf("%w: `ceph osd dump` printed %.100q", cluster.ErrUnavailable, said)
	}
	if isFull(state.Flags) {
		return fmt.Errorf("%w: Ceph is full; `ceph status` shows why", cluster.ErrNoCapacity)
	}
	for _, pool := range state.Pools {
		if pool.Name == d.config.Pool && isFull(pool.Flags) {
			return fmt.Errorf("%w: Ceph's pool %s is full, or its quota is used up", cluster.ErrNoCapacity, pool.Name)
		}
	}
	return nil
}

func isFull(flags string) bool {
	names := strings.Split(flags, ",")
	return slices.Contains(names, "full") || slices.Contains(names, "full_quota")
}
