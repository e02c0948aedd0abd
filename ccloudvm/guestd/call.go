package guestd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
)

// A Call is a request for one of guestd's operations.
type Call struct {
	Operation string
	Arguments any // encoded as a JSON object; nil if there are none
	Result    any // if not nil, receives the result

	Stdin          io.Reader // nil is empty; it is not read if the operation is refused
	Stdout, Stderr io.Writer // nil discards

	// Lingers, if set, is called when only the children of a command keep the call open.
	Lingers func()
	// Stop is what the call's processes get when the context ends. Their output is passed on
	// meanwhile. Without it they get SIGTERM, and are left to end by themselves.
	Stop func() []Step
}

// A Step is a signal, and how long to wait for the end of the call afterwards.
type Step struct {
	Signal syscall.Signal
	Wait   time.Duration
}

// An Error is the failure of an operation in the guest.
type Error struct {
	Text string `json:"error"`
	Code string `json:"code"` // set for the failures that callers act on
}

func (e *Error) Error() string { return e.Text }

// maxReply bounds the result of an operation.
const maxReply = 1 << 20

// Do makes a call and waits for its end. It returns an [*Error] if the operation failed, and a
// [*guest.ExitError] if its process did. It does not wait for the end of Stdin.
func (s *Session) Do(ctx context.Context, c Call) error {
	arguments := []byte("{}")
	if c.Arguments != nil {
		var err error
		if arguments, err = json.Marshal(c.Arguments); err != nil {
			return err
		}
	}
	r := running{stream: s.open(), Call: c, credit: semaphore.NewWeighted(window), wanted: make(chan struct{})}
	defer r.forget()
	if err := r.send(ctx, frame{kind: kindOpen, payload: []byte(c.Operation)}); err != nil {
		return err
	}
	calling, stop := context.WithCancel(context.Background())
	defer stop()
	go r.feed(calling, append(binary.BigEndian.AppendUint32(nil, uint32(len(arguments))), arguments...))

	// A write to Stdout may block for good, so it must not delay the reaction to ctx.
	ended := make(chan error, 1)
	go func() { ended <- r.follow(calling) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	steps := []Step{{Signal: unix.SIGTERM}}
	if c.Stop != nil {
		steps = c.Stop()
	}
	for _, step := range steps {
		sending, cancel := context.WithTimeout(s.alive, max(step.Wait, flushLimit))
		_ = r.send(sending, withNumber(kindSignal, int(step.Signal))) // a lost session ends the wait
		cancel()
		select {
		case <-ended:
			return context.Cause(ctx)
		case <-time.After(step.Wait):
		}
	}
	stop()
	r.abandon()
	select { // the caller may read what was written
	case <-ended:
	case <-time.After(flushLimit):
	}
	return context.Cause(ctx)
}

// running is a call in progress.
type running struct {
	*stream
	Call
	credit *semaphore.Weighted // for input
	wanted chan struct{}       // closed when the operation has asked for input
}

// feed sends the arguments, and Stdin once the operation has asked for it.
func (r running) feed(ctx context.Context, arguments []byte) {
	r.copy(ctx, bytes.NewReader(arguments))
	if r.Stdin != nil {
		select {
		case <-r.wanted:
			r.copy(ctx, r.Stdin)
		case <-ctx.Done():
		}
	}
	if ctx.Err() == nil {
		_ = r.send(ctx, frame{kind: kindEndOfInput}) // follow reports a lost session
	}
}

func (r running) copy(ctx context.Context, input io.Reader) {
	buffer := make([]byte, maxPayload)
	for {
		n, err := input.Read(buffer)
		if n > 0 && (r.credit.Acquire(ctx, int64(n)) != nil || r.send(ctx, frame{kind: kindInput, payload: buffer[:n]}) != nil) || err != nil {
			return
		}
	}
}

// follow passes on the guest's frames until the call ends.
func (r running) follow(ctx context.Context) error {
	var reply bytes.Buffer
	writers := map[byte]io.Writer{kindOutput: cmp.Or(r.Stdout, io.Discard), kindErrors: cmp.Or(r.Stderr, io.Discard), kindReply: &reply}
	for consumed := 0; ; {
		f, err := r.receive(ctx)
		switch {
		case err != nil:
			return err
		case f.kind == kindCredit:
			r.credit.Release(int64(f.number()))
			continue
		case f.kind == kindLingers:
			if r.Lingers != nil {
				r.Lingers()
			}
			continue
		case f.kind == kindExit:
			return r.outcome(reply.Bytes(), syscall.WaitStatus(f.number()))
		case !f.isData() || reply.Len() > maxReply:
			err = errProtocol
		default:
			if f.kind == kindReply && reply.Len() == 0 && f.payload[0] == ' ' {
				close(r.wanted)
			}
			_, err = writers[f.kind].Write(f.payload)
		}
		if err != nil {
			r.abandon() // the process gets SIGPIPE at its next write
			return err
		}
		if consumed += len(f.payload); consumed >= window/4 {
			_ = r.send(ctx, withNumber(kindCredit, consumed)) // receive reports a lost session
			consumed = 0
		}
	}
}

func (r running) outcome(text []byte, status syscall.WaitStatus) error {
	switch {
	case status.Signaled():
		name := cmp.Or(unix.SignalName(status.Signal()), fmt.Sprint(int(status.Signal())))
		return &guest.ExitError{Code: 128 + int(status.Signal()), Signal: strings.TrimPrefix(name, "SIG")}
	case status != 0:
		return &guest.ExitError{Code: max(1, status.ExitStatus())}
	case len(bytes.TrimSpace(text)) == 0 && r.Result == nil: // it has executed a program
		return nil
	}
	reply := struct {
		Error
		Result any `json:"result"`
	}{Result: r.Result}
	if err := json.Unmarshal(text, &reply); err != nil {
		return fmt.Errorf("%w: %w", errProtocol, err)
	}
	if reply.Text == "" {
		return nil
	}
	var safe guest.Tail
	io.WriteString(&safe, reply.Text)
	return &Error{Text: safe.String(), Code: reply.Code}
}
