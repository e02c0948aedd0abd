package host

import (
	"errors"
	"io/fs"
)

// WithoutFileName removes the name from the error of a file that cannot be opened, because the user
// may have given the file's secret content in its place. The error keeps its class.
func WithoutFileName(err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Op == "open" {
		return unopened{err, failed.Err}
	}
	return err
}

type unopened struct{ original, cause error }

func (e unopened) Unwrap() error { return e.original }

func (e unopened) Error() string {
	return "cannot open the file: " + e.cause.Error() + "; check that you gave its path, and not its content"
}
