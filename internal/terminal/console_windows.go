package terminal

import (
	"io"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

// resizes delivers a value whenever the console may have a new size. Windows has no SIGWINCH.
func resizes() (events <-chan time.Time, stop func()) {
	ticker := time.NewTicker(250 * time.Millisecond)
	return ticker.C, ticker.Stop
}

// enableEscapes makes a console interpret ANSI escape sequences instead of printing them.
func enableEscapes(out *os.File) {
	addMode(out, windows.ENABLE_PROCESSED_OUTPUT|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
}

// rawOutput stops the console from turning LF into CR LF, which would garble full-screen programs.
func rawOutput(out *os.File) (restore func()) {
	return addMode(out, windows.DISABLE_NEWLINE_AUTO_RETURN)
}

// addMode sets bits in the mode of a console, and leaves other files alone.
func addMode(out *os.File, bits uint32) (restore func()) {
	console := windows.Handle(out.Fd())
	var mode uint32
	if windows.GetConsoleMode(console, &mode) != nil || windows.SetConsoleMode(console, mode|bits) != nil {
		return func() {}
	}
	return func() { _ = windows.SetConsoleMode(console, mode) } // fails only if the console is gone
}

// rawKeys forwards Ctrl-Z, which package os reports as the end of a console's input.
func rawKeys(in io.Reader) io.Reader { return consoleKeys{in} }

type consoleKeys struct{ in io.Reader }

// Read implements io.Reader.
func (c consoleKeys) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	if err == io.EOF {
		return copy(p, "\x1a"), nil
	}
	return n, err
}
