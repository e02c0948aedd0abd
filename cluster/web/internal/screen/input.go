package screen

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// MaxInput is the most bytes of one Input, and so of a paste.
	MaxInput = 1 << 20
	// maxUnread is how much input may wait for the program before more is refused.
	maxUnread = 64 << 10
	// maxWriters is how many pages' sequence numbers a terminal remembers.
	maxWriters = 32
	// MaxWriter is the most bytes of Input.Writer.
	MaxWriter = 64
)

var (
	// ErrBusy means that the program has not read the earlier input. Send the same Input again.
	ErrBusy = errors.New("the program is not reading its input")
	// ErrEnded means that a terminal takes no more input.
	ErrEnded = errors.New("the terminal has ended")
)

// Input is what a page sends to a terminal. A page sends one at a time, and repeats it until it is
// acknowledged.
type Input struct {
	Writer   string // identifies the page
	Sequence uint64 // counts its inputs from 1
	Text     string // keys as xterm encodes them in normal mode, or pasted text
	Paste    bool
}

type writer struct {
	id       string
	sequence uint64
}

var applicationKeys = strings.NewReplacer(
	"\x1b[A", "\x1bOA", "\x1b[B", "\x1bOB", "\x1b[C", "\x1bOC", "\x1b[D", "\x1bOD",
	"\x1b[H", "\x1bOH", "\x1b[F", "\x1bOF",
)

// Type queues input for the program. It ignores an Input that it has had before.
func (t *Terminal) Type(in Input) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	known := slices.IndexFunc(t.writers, func(w writer) bool { return w.id == in.Writer })
	switch {
	case t.emulator == nil:
		return ErrEnded
	case known >= 0 && in.Sequence <= t.writers[known].sequence:
		return nil
	case len(t.unread) > maxUnread:
		return ErrBusy
	case known >= 0:
		t.writers = slices.Delete(t.writers, known, known+1)
	case len(t.writers) == maxWriters:
		t.writers = slices.Delete(t.writers, 0, 1)
	}
	t.writers = append(t.writers, writer{strings.Clone(in.Writer), in.Sequence})

	text := in.Text
	switch {
	case in.Paste:
		text = pasted(text, t.emulator.bracketedPaste)
	case t.emulator.applicationKeys:
		text = applicationKeys.Replace(text)
	}
	if strings.ContainsAny(text, "\x03\x1a\x1c") { // Ctrl-C, Ctrl-Z, Ctrl-\
		t.skipUntil = time.Now().Add(skipTime)
		t.drained.raise()
	}
	t.status.Typed = true
	t.queue([]byte(text))
	return nil
}

var pasteCleaner = strings.NewReplacer("\x1b[200~", "", "\x1b[201~", "", "\r\n", "\r", "\n", "\r")

// pasted removes control characters, so that text can neither end the paste nor act as keys.
func pasted(text string, bracketed bool) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\t' && r != '\r' {
			return -1
		}
		return r
	}, pasteCleaner.Replace(text))
	if bracketed {
		return "\x1b[200~" + text + "\x1b[201~"
	}
	return text
}

// queue needs t.mu.
func (t *Terminal) queue(input []byte) {
	t.unread = append(t.unread, input...)
	t.typed.raise()
}

// keyboard is the program's input.
type keyboard struct {
	ctx context.Context
	*Terminal
}

func (k keyboard) Read(p []byte) (int, error) {
	for {
		k.mu.Lock()
		n := copy(p, k.unread)
		if k.unread = k.unread[n:]; len(k.unread) == 0 {
			k.unread = nil
		}
		more := k.typed.next()
		k.mu.Unlock()
		if n > 0 || len(p) == 0 {
			return n, nil
		}
		select {
		case <-more:
		case <-k.ctx.Done():
			// Not io.EOF, which would be sent on, and could make a shell run half a line.
			return 0, io.ErrClosedPipe
		}
	}
}
