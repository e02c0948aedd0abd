package vm

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/qemu"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// In a migration the source sends requests as JSON on a control stream, and the target answers.
// Every disk is mirrored over NBD on a stream of its own. QEMU sees only local sockets, which are
// relayed to the streams. The requests for one set of disks are:
//
//	receive or admit, connect (again if the mirrors restart), memory (after admit), settle
//
// Disks that no guest writes to go first, from one helper QEMU to another.

const (
	controlStream = "control"
	memoryStream  = "memory"

	maxControlBytes = 64 << 20 // of all messages together; the seed is the largest
	// how long a source that has failed waits for the target's explanation
	verdictWait = 2 * time.Second
)

type step string

const (
	stepReceive step = "receive" // create the disks, and open them in a helper
	stepAdmit   step = "admit"   // create the disks, and open them in the guest's new QEMU
	stepConnect step = "connect" // drop the disks' streams, and open new ones
	stepMemory  step = "memory"  // open the stream for the guest's memory
	stepSettle  step = "settle"  // everything is sent; answer when it is loaded and durable
	stepEnd     step = "end"     // a settle after which nothing follows
)

type request struct {
	Step step `json:"step"`
	// receive and admit: the virtual sizes, by the index of the disk
	Sizes map[int]int64 `json:"sizes,omitempty"`
	// admit
	Blueprint json.RawMessage `json:"blueprint,omitempty"`
	Seed      []byte          `json:"seed,omitempty"`
	// connect
	Round int `json:"round,omitempty"`
}

// answer has no Failure if a request has succeeded. The target may report one at any time.
type answer struct {
	Failure string        `json:"failure,omitempty"`
	Cause   cluster.Cause `json:"cause,omitempty"`
	Full    bool          `json:"full,omitempty"`
	// An older target ignores the blueprint's processor, and would give the guest its own.
	PinsCPU bool `json:"pins_cpu,omitempty"`
}

func (a answer) err() error {
	class := cluster.ErrConflict
	if a.Full {
		class = cluster.ErrNoCapacity
	} else if a.Cause == cluster.CauseInterrupted {
		class = cluster.ErrUnavailable
	}
	return cluster.WithCause(targetError{a.Failure, class}, a.Cause)
}

type targetError struct {
	text  string
	class error
}

func (e targetError) Error() string { return fmt.Sprintf("on the target: %.1000s", e.text) }
func (e targetError) Unwrap() error { return e.class }

func diskStream(round, index int) string { return fmt.Sprintf("disk-%d-%d", round, index) }

func interrupted(format string, args ...any) error {
	return cluster.WithCause(fmt.Errorf("%w: %w", cluster.ErrUnavailable, fmt.Errorf(format, args...)), cluster.CauseInterrupted)
}

// sender is the source's end of the protocol.
type sender struct {
	streams driver.Streams
	disks   []driver.DiskCopy
	control net.Conn
	relays  relays
	round   int

	answered chan struct{}
	ended    chan struct{} // closed with the control stream
	refusal  error         // the target's own failure; valid after ended
	pinsCPU  atomic.Bool   // from the last answer

	moved time.Time // when the mirrors last made progress, or had nothing to do
	done  int64
}

// listen reads the target's answers. It calls fail when no more can come.
func (s *sender) listen(fail func(error)) {
	defer close(s.ended)
	for answers := json.NewDecoder(io.LimitReader(s.control, maxControlBytes)); ; {
		var next answer
		if err := answers.Decode(&next); err != nil {
			fail(interrupted("the connection to the target has ended: %w", err))
			return
		}
		if next.Failure != "" {
			s.refusal = next.err()
			fail(s.refusal)
			return
		}
		s.pinsCPU.Store(next.PinsCPU)
		select {
		case s.answered <- struct{}{}:
		default: // nothing was asked
		}
	}
}

// call sends a request, opens the named streams, and waits for the answer. It returns a socket for
// each stream.
func (s *sender) call(ctx context.Context, r request, streams ...string) (sockets []*os.File, err error) {
	defer func() {
		if err != nil {
			closeAll(sockets)
		}
	}()
	if err := json.NewEncoder(s.control).Encode(r); err != nil {
		return nil, interrupted("the connection to the target has ended: %w", err)
	}
	for _, name := range streams {
		socket, err := s.relays.open(ctx, s.streams, name, true)
		if err != nil {
			return sockets, err
		}
		sockets = append(sockets, socket)
	}
	select {
	case <-s.answered:
	case <-ctx.Done():
		if len(s.answered) == 0 { // the target hangs up after its last answer
			return sockets, context.Cause(ctx)
		}
		<-s.answered
	}
	return sockets, nil
}

// openDisks returns sockets that lead to the target's NBD server.
func (s *sender) openDisks(ctx context.Context, disks []driver.DiskCopy) ([]*os.File, error) {
	s.round, s.moved = s.round+1, time.Time{}
	var names []string
	for _, one := range disks {
		names = append(names, diskStream(s.round, slices.Index(s.disks, one)))
	}
	return s.call(ctx, request{Step: stepConnect, Round: s.round}, names...)
}

// checkProgress fails if the mirrors have had data to copy for too long, and have copied none.
func (s *sender) checkProgress(mirrors []qemu.Mirror, limit time.Duration, now time.Time) error {
	if done, total := progress(mirrors); s.moved.IsZero() || done != s.done || done == total {
		s.moved, s.done = now, done
	} else if now.Sub(s.moved) > limit {
		return interrupted("the target has received nothing for %s; check the network and its disks", limit)
	}
	return nil
}

// verdict hangs up after a failure, and returns the target's own failure, if it has one.
func (s *sender) verdict(limit time.Duration) error {
	closeWrite(s.control)
	select {
	case <-s.ended:
		return s.refusal
	case <-time.After(limit):
		return nil
	}
}
