package precopy

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"net"
	"path/filepath"
	"time"
)

// Sender copies a directory to another node, which calls [Receive]. The copy keeps all that a
// [Copy] keeps. The sender remembers what it has sent, so a pass needs one round trip, and does not
// involve the receiver in unchanged files. Of a large file it sends only the changed blocks, and it
// does so in early passes even while the file is changing.
type Sender struct {
	conn    net.Conn
	source  string
	options Options
	settle  time.Duration

	out    encoder
	in     decoder
	index  *index
	root   address // record of the source
	shared address // table of the files with several names, by inode
	blocks *blockSender
	passes uint32
	ended  error
}

var errFinished = errors.New("the copy has had its last pass")

// NewSender begins a copy. The caller closes the connection. For many files the sender needs an
// unnamed temporary file in the source's parent, of about 100 bytes a file and 0.1 % of the data.
func NewSender(conn net.Conn, source string, options Options) *Sender {
	return &Sender{conn: conn, source: source, options: options.withDefaults(), settle: settle, index: newIndex(filepath.Dir(source))}
}

// Pass brings the copy up to date, and returns when the receiver has written it to its disk. A
// Frozen or Live pass completes the copy. After an error, the copy must be abandoned.
func (s *Sender) Pass(ctx context.Context, mode Mode) (Result, error) {
	if s.ended != nil {
		return Result{}, s.ended
	}
	result, err := s.exchange(ctx, mode)
	if err != nil || mode != Early {
		s.Close()
		s.ended = cmp.Or(err, errFinished)
	}
	return result, err
}

// Close frees the index of a copy that is abandoned between two passes.
func (s *Sender) Close() {
	s.index.close()
	s.ended = cmp.Or(s.ended, net.ErrClosed)
	s.out, s.in, s.blocks = encoder{}, decoder{}, nil
}

func (s *Sender) begin() (err error) {
	s.out.w, s.in.r = bufio.NewWriterSize(s.conn, wireBuffer), bufio.NewReader(s.conn)
	s.root, s.shared = s.index.allocate(recordSize), s.index.allocate(8)
	s.blocks, err = newBlockSender(&s.out, s.index)
	return err
}

// exchange sends a pass while it waits for the answer, which comes early if it is an error.
func (s *Sender) exchange(ctx context.Context, mode Mode) (Result, error) {
	if s.passes++; s.passes == 1 {
		if err := s.begin(); err != nil {
			return Result{}, err
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := interruptOn(ctx, s.conn)
	answered := make(chan error, 1)
	go func() {
		err := s.in.answer()
		if err != nil {
			cancel(err)
		}
		answered <- err
	}()
	result, err := s.send(ctx, mode)
	if s.out.err != nil { // the receiver may have said why it closed the connection
		select {
		case <-ctx.Done():
		case <-time.After(5 * time.Second):
		}
	}
	if err != nil {
		cancel(err)
	}
	if failure := <-answered; !stop() || failure != nil || err != nil {
		return Result{}, context.Cause(ctx)
	}
	return result, nil
}

func (s *Sender) send(ctx context.Context, mode Mode) (Result, error) {
	source, err := openSource(s.source)
	if err != nil {
		return Result{}, err
	}
	defer source.Close()
	p := &remotePass{pass: newPass(ctx, mode, s.options, s.settle), sender: s, out: &s.out, index: s.index, tracked: tracksWrites(source)}
	err = p.walk(s.source, source, &remoteReplica{remotePass: p, at: s.root, entered: true})
	if err := cmp.Or(s.index.err, err); err != nil {
		return Result{}, err
	}
	s.out.numbers(opEnd, int64(mode))
	s.out.result(p.result)
	return p.result, s.out.flush()
}

// interruptOn makes a connection's reads and writes fail when ctx ends.
func interruptOn(ctx context.Context, conn net.Conn) (stop func() bool) {
	return context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
}
