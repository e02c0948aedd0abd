package guestos

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"strings"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/templates"
)

// Port is the name of the virtio-serial port that guestd serves.
const Port = "org.ciao.guestd"

// ErrUnavailable means that guestd cannot run in a guest, although logins work.
var ErrUnavailable = errors.New("guestd cannot start")

// ErrNoPython is the usual cause of [ErrUnavailable].
var ErrNoPython = fmt.Errorf("%w: the guest has no python3; install it", ErrUnavailable)

// program returns guestd as one Python program, and a digest of its source.
func program() (text, version string, err error) {
	sources := map[string]string{}
	for _, name := range append(templates.Names("ccloudvm/guestd"), "ccloudvm/proxy.py", "ccloudvm/identity.py") {
		if module, ok := strings.CutSuffix(path.Base(name), ".py"); ok && err == nil {
			sources[module], err = templates.Read(name)
		}
	}
	literal, _ := json.Marshal(sources) // JSON's strings are Python's, too
	version = fmt.Sprintf("%.*x", guestd.VersionSize/2, sha256.Sum256(literal))
	return fmt.Sprintf("%s\nload(%s, %q)\n", sources["load"], literal, version), version, err
}

// Version identifies the guestd that this program sends. It talks to no other.
func Version() (string, error) {
	_, version, err := program()
	return version, err
}

// findPython prefers the distribution's interpreter to one on the user's PATH, such as a shim of
// mise. RHEL 8 has only the second.
const findPython = `for python in /usr/bin/python3 /usr/libexec/platform-python $(command -v python3); do [ ! -x "$python" ] || break; done
[ -x "$python" ] || exit 97
`

// noPython is the exit status of findPython.
const noPython = 97

// start runs Python with its arguments.
const start = findPython + `[ "$0" = root ] || sudo -n true 2> /dev/null || exec "$python" "$@" user "$HOME"
exec sudo -n "$python" "$@" root "$HOME"`

// launch runs guestd. Python reads the source from its input, which keeps the source out of `ps`.
// Its buffer may consume 4 KiB more, which is harmless: a session begins with more zeros than that.
func launch(ctx context.Context, r Runner, port string, input io.Reader, output io.Writer) error {
	text, _, err := program()
	if err != nil {
		return err
	}
	as := "root"
	if port == "" {
		as = "anybody"
	}
	load := fmt.Sprintf("exec(open(0, 'rb', 4096, closefd=False).read(%d))", len(text))
	var said guest.Tail
	err = r.Run(ctx, guest.Command{
		Argv:  []string{"sh", "-c", start, as, "-IS", "-c", load, port},
		Stdin: io.MultiReader(strings.NewReader(text), input), Stdout: output, Stderr: &said,
	})
	switch exit, failed := errors.AsType[*guest.ExitError](err); {
	case failed && exit.Code == noPython:
		return ErrNoPython
	case failed:
		return fmt.Errorf("%w: %s", ErrUnavailable, cmp.Or(said.LastLine(), exit.Error()))
	}
	return err
}

// Launch starts a guestd that serves [Port] until the guest reboots. It replaces an earlier one.
func Launch(ctx context.Context, r Runner) error {
	return launch(ctx, r, Port, strings.NewReader(""), nil)
}

// Private starts a guestd that serves only the returned session, over its standard streams. In a
// guest without a working sudo, it runs as the user.
func Private(ctx context.Context, r Runner) (*guestd.Session, error) {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	input, toGuest := io.Pipe()
	fromGuest, output := io.Pipe()
	greeting, failed := context.WithCancelCause(ctx)
	defer failed(nil)
	go func() {
		err := launch(running, r, "", input, output)
		failed(cmp.Or(err, errors.New("guestd has exited")))
		output.Close()
	}()
	s, err := guestd.Connect(greeting, pipes{fromGuest, toGuest, stop}, false)
	if err != nil {
		return nil, cmp.Or(context.Cause(greeting), err)
	}
	return s, nil
}

// pipes are the standard streams of a command, as a link.
type pipes struct {
	*io.PipeReader
	*io.PipeWriter
	stop context.CancelFunc
}

func (p pipes) Close() error {
	defer p.stop()
	return errors.Join(p.PipeReader.Close(), p.PipeWriter.Close())
}

// DialRelay connects to the guestd that a supervisor relays on a socket. Without wait, it fails
// unless guestd is running already.
func DialRelay(ctx context.Context, socket string, wait bool) (*guestd.Session, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, err
	}
	return Connect(ctx, conn, wait)
}

// ErrVersion means that another version of ccloudvm has started a guestd.
var ErrVersion = errors.New("guestd has another version")

// Connect is [guestd.Connect], but accepts only this program's guestd.
func Connect(ctx context.Context, link io.ReadWriteCloser, wait bool) (*guestd.Session, error) {
	s, err := guestd.Connect(ctx, link, wait)
	if err != nil {
		return nil, err
	}
	if version, err := Version(); err != nil || version != s.Version {
		s.Close()
		return nil, cmp.Or(err, ErrVersion)
	}
	return s, nil
}
