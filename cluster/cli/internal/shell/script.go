package shell

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
	"github.com/ciaocloud/ciao/internal/cmdline"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
)

// runScript runs the commands of standard input as they arrive, until the first error.
func (sh *Shell) runScript(ctx context.Context) error {
	lines := bufio.NewScanner(transform.NewReader(sh.input.Reader(ctx), unicode.BOMOverride(transform.Nop)))
	lines.Buffer(nil, cmdline.MaxCommand)
	number := 0
	next := func(bool) (string, error) {
		number++
		return scriptLine(lines)
	}
	for {
		first := number + 1
		command, err := sh.dialect.Read(next)
		var in noInput
		switch {
		case err == io.EOF:
			return nil
		case errors.Is(err, cmdline.ErrSyntax):
			err = terminal.Usage("%w", err)
		case err == nil:
			if err = sh.run(ctx, command, &in); sh.exited {
				return err
			}
		}
		if err != nil {
			message := fmt.Sprintf("line %d: %v", first, err)
			if in.read.Load() {
				message += " (in a script, standard input is empty; give the command a file or a here-document)"
			}
			return exit.Reword(exit.Status(exit.Code(err)), message)
		}
	}
}

func scriptLine(lines *bufio.Scanner) (string, error) {
	// After a read error, Scan still returns the part of a line that it has.
	switch more := lines.Scan(); {
	case errors.Is(lines.Err(), bufio.ErrTooLong):
		return "", terminal.Usage("the line is longer than %d KiB; put its data in a file", cmdline.MaxCommand>>10)
	case lines.Err() != nil:
		return "", fmt.Errorf("read the script: %w", lines.Err())
	case !more:
		return "", io.EOF
	}
	line, err := textfile.Decode(lines.Bytes())
	if problem, ok := errors.AsType[*textfile.Error](err); ok {
		return "", terminal.Usage("%s", problem.Problem)
	}
	return line, err
}

// noInput is the standard input of a script's command, which must not get the following lines.
type noInput struct{ read atomic.Bool }

// Read implements io.Reader.
func (n *noInput) Read([]byte) (int, error) {
	n.read.Store(true)
	return 0, io.EOF
}
