package state

import (
	"context"
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// translations of errors without a class of the cluster into one that has.
var translations = []struct{ from, to error }{
	{store.ErrClosed, cluster.ErrUnavailable},
	{context.DeadlineExceeded, cluster.ErrTimeout},
}

// Classify gives an error of the store its class in the cluster; others stay as they are.
func Classify(err error) error {
	for _, t := range translations {
		if errors.Is(err, t.from) && !errors.Is(err, t.to) {
			return fmt.Errorf("%w: %w", t.to, err)
		}
	}
	return err
}

// Conflictf returns a [Final] error of class ErrConflict.
func Conflictf(format string, arguments ...any) error {
	return Final(fmt.Errorf("%w: %s", cluster.ErrConflict, fmt.Sprintf(format, arguments...)))
}

// Final marks a refusal that no pending deletion can lift, so that the request does not wait for
// one. The error must not be nil.
func Final(err error) error { return final{err} }

// IsFinal reports whether [Final] has marked an error.
func IsFinal(err error) bool { return errors.As(err, new(final)) }

type final struct{ error }

func (f final) Unwrap() error { return f.error }

// NoSuch says that no resource has that name or id.
func NoSuch(what, ref string) error { return cluster.NotFound(what, ref) }
