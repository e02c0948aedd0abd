// Package display prints what several commands of ciao show alike: messages, questions, progress,
// and the events and results of a deployment.
package display

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// Tell prints one line, without control characters.
// tell writes a line that may contain text from a file or a certificate.
func Tell(w io.Writer, format string, args ...any) {
	fmt.Fprintln(w, terminal.Printable(fmt.Sprintf(format, args...)))
}

// Warn prints each warning on its own line.
func Warn(log io.Writer, warnings ...string) {
	for _, text := range warnings {
		fmt.Fprintln(log, "warning:", terminal.Printable(text))
	}
}

// Note prints a note.
func Note(log io.Writer, text string) { terminal.Notes(log)(text) }

// Plural returns a number with a regular noun, such as "2 services".
func Plural(n int, noun string) string {
	if n == 1 {
		return fmt.Sprintf("%d %s", n, noun)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Confirm asks a question whose default answer is no.
func Confirm(ctx context.Context, streams terminal.Streams, question string) (bool, error) {
	fmt.Fprintf(streams.Out, "%s [y/N] ", question)
	return terminal.Interruptible(ctx, func() (bool, error) {
		lines := bufio.NewScanner(streams.In)
		if !lines.Scan() {
			fmt.Fprintln(streams.Out)
			Note(streams.Err, "no answer, so nothing is removed; -f removes without asking")
		}
		return slices.Contains([]string{"y", "yes", "true"}, strings.ToLower(strings.TrimSpace(lines.Text()))), nil
	})
}
