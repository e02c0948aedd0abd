package terminal

import (
	"context"
	"fmt"
	"io"
	"os"

	"golang.org/x/term"
)

// Screen is the local terminal while a remote command or console uses it.
type Screen struct {
	// Keys is the input to forward. Read it instead of Streams.In.
	Keys io.Reader

	out     *os.File
	restore func()
}

// OpenScreen takes over the terminal of the streams. With keys, it is in raw mode until Close, so
// every key is forwarded, including Ctrl-C.
func OpenScreen(streams Streams, keys bool) (*Screen, error) {
	if !Interactive(streams.Out) {
		return nil, Usage("standard output is not a terminal: leave --tty out")
	}
	s := &Screen{Keys: streams.In, out: streams.Out.(*os.File), restore: func() {}}
	in, ok := Keyboard(streams.In)
	if !keys || !ok {
		return s, nil
	}
	state, err := term.MakeRaw(in)
	if err != nil {
		return nil, fmt.Errorf("put the terminal into raw mode: %w", err)
	}
	restoreOutput := rawOutput(s.out)
	s.Keys = rawKeys(streams.In)
	s.restore = func() {
		restoreOutput()
		_ = term.Restore(in, state) // fails only if the terminal is gone
	}
	return s, nil
}

// Close restores the terminal's mode.
func (s *Screen) Close() { s.restore() }

// Size returns the current size in characters, or zero if it is unknown.
func (s *Screen) Size() (width, height int) {
	width, height, err := term.GetSize(int(s.out.Fd()))
	if err != nil {
		return 0, 0
	}
	return width, height
}

// Follow calls changed with the current size, and then with each new size until ctx ends.
func (s *Screen) Follow(ctx context.Context, changed func(width, height int)) {
	resized, stop := resizes()
	defer stop()
	width, height := s.Size()
	changed(width, height)
	for {
		select {
		case <-resized:
			if w, h := s.Size(); w != width || h != height {
				width, height = w, h
				changed(width, height)
			}
		case <-ctx.Done():
			return
		}
	}
}
