package guestd

import (
	"bufio"
	"context"
	"net"
	"slices"
	"sync"
)

// waitMark begins the nonce of a client that waits for guestd to start. No other nonce has it.
const waitMark = '+'

// Relay lets a client share the session that get returns, until either ends. A port carries only
// one session, so commands reach guestd through the supervisor. Credit passes through unchanged,
// so the relay buffers no more than a client would.
func Relay(ctx context.Context, client net.Conn, get func(ctx context.Context, wait bool) (*Session, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { client.Close() })
	input := bufio.NewReaderSize(client, 2*maxPayload)
	nonce, err := skipTo(input, []byte(magic), nonceSize)
	if err != nil {
		return err
	}
	s, err := get(ctx, nonce[0] == waitMark)
	if err == nil {
		err = s.Ping(ctx) // so the client uses SSH instead of a stalled guestd
	}
	if err == nil {
		_, err = client.Write(slices.Concat([]byte(magic), nonce, []byte(s.Version)))
	}
	if err != nil {
		return err
	}
	r := &relay{Session: s, client: client}
	defer r.passing.Wait()
	defer cancel()
	defer context.AfterFunc(s.alive, func() {
		r.delivering.Lock() // after the frames that have arrived
		defer r.delivering.Unlock()
		cancel()
	})()
	for {
		f, err := readFrame(input)
		if err != nil {
			return nil // the client has left
		}
		r.fromClient(ctx, f)
	}
}

// relay passes on the frames of one client.
type relay struct {
	*Session
	client     net.Conn
	calls      sync.Map // of *relayed, by the client's number
	passing    sync.WaitGroup
	delivering sync.RWMutex // shared by the calls that may still have frames for the client
}

type relayed struct {
	*stream
	abandon context.CancelFunc
}

func (r *relay) fromClient(ctx context.Context, f frame) {
	if f.kind == kindOpen || f.kind == kindPing {
		ctx, cancel := context.WithCancel(ctx)
		call := &relayed{r.open(), cancel}
		r.calls.Store(f.call, call)
		r.delivering.RLock()
		r.passing.Go(func() {
			defer r.delivering.RUnlock()
			defer cancel()
			defer r.calls.Delete(f.call)
			r.toClient(ctx, f.call, call.stream)
		})
	}
	value, found := r.calls.Load(f.call)
	if call, _ := value.(*relayed); found && f.kind == kindClose {
		call.abandon()
	} else if found {
		_ = call.send(ctx, f) // a lost session closes the client's connection
	}
}

func (r *relay) toClient(ctx context.Context, number uint32, st *stream) {
	for {
		f, err := st.receive(ctx)
		if err == nil {
			f.call = number
			_, err = r.client.Write(f.encode())
		}
		if err != nil {
			st.abandon()
			return
		}
		if f.kind == kindExit || f.kind == kindPing {
			st.forget()
			return
		}
	}
}
