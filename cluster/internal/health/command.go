package health

import (
	"context"
	"io"
	"strings"
	"time"
	"unicode"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/clip"
)

// Runner executes the command of a check in one instance.
type Runner interface {
	// Run returns the command's exit code. When ctx ends, it kills the command.
	Run(ctx context.Context, output io.Writer) (exitCode int, err error)
	// Alive returns an error unless the engine answers and the instance runs.
	Alive(ctx context.Context) error
}

// Command returns the check that a command exits with code 0 in time. A failure of the engine is
// not held against the instance.
func Command(runner Runner, timeout cluster.Duration) Check {
	return func(ctx context.Context) Result {
		limited, cancel := context.WithTimeout(ctx, time.Duration(timeout))
		defer cancel()
		output := clip.Tail{Limit: MaxOutput}
		code, err := runner.Run(limited, &output)
		var result Result
		switch {
		case err == nil && code == 0:
			return Result{}
		case timedOut(limited):
			result = failure("its health command does not finish within %s", timeout)
		case err != nil:
			return unknown(err)
		default:
			result = failure("its health command exits with code %d", code)
		}
		if err := runner.Alive(ctx); err != nil {
			return unknown(err)
		}
		result.Output = OneLine(output.String())
		return result
	}
}

// MaxOutput bounds how many bytes of a command's output are kept.
const MaxOutput = 256

// OneLine returns a command's output on one line, without control characters.
func OneLine(output string) string {
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(output, ""), func(r rune) bool {
		return r == ' ' || !unicode.IsPrint(r)
	}), " ")
}
