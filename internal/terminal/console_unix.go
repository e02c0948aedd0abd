//go:build unix

package terminal

import (
	"io"
	"os"
	"os/signal"
	"syscall"
)

// resizes delivers a value whenever the terminal may have a new size.
func resizes() (events <-chan os.Signal, stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGWINCH)
	return signals, func() { signal.Stop(signals) }
}

// A Unix terminal interprets escape sequences by itself, and raw mode covers both directions.

func enableEscapes(*os.File) {}

func rawOutput(*os.File) (restore func()) { return func() {} }

func rawKeys(in io.Reader) io.Reader { return in }
