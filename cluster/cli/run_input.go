package cli

import (
	"fmt"
	"io"
	"os"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// warnOfInput warns if data waits on standard input, and reports whether it does. That is no error,
// because the data may be for a later command, as in a `while read` loop.
func warnOfInput(streams terminal.Streams) bool {
	if !hasData(streams.In) {
		return false
	}
	fmt.Fprintln(streams.Err, "ciao: warning: `ciao run` does not pass standard input to the command; "+
		"use -i with --image, or `ciao exec -i INSTANCE -- COMMAND`, or add </dev/null to silence this warning")
	return true
}

// hasData reports whether a file or pipe has data, without reading any.
func hasData(in io.Reader) bool {
	file, ok := in.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice != 0 {
		return false
	}
	// Except on Linux, the size of a pipe is what it holds.
	return info.Size() > 0 || info.Mode()&os.ModeNamedPipe != 0 && pipeHasData(file)
}
