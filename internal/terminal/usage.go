package terminal

import (
	"fmt"

	"github.com/ciaocloud/ciao/internal/spelling"
)

// ExitUsage is the exit code of a command that was used wrongly.
const ExitUsage = 2

type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// Usage is the error of a command that was used wrongly: one sentence that says how to use it.
func Usage(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

type silentError struct{ error }

func (e silentError) Unwrap() error { return e.error }

// Silent is an error of which only the exit code counts: it has been shown already, or needs no
// words.
func Silent(err error) error { return silentError{err} }

// Nearest is [spelling.Nearest].
func Nearest(word string, names []string) []string { return spelling.Nearest(word, names) }
