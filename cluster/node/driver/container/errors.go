package container

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
)

// classify adds a class and what was being done to an error of the engine, and keeps the engine's
// message.
func classify(doing string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled), classified(err):
		return fmt.Errorf("%s: %w", doing, err)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%s: the Docker Engine did not answer in time: %w: %w", doing, cluster.ErrUnavailable, err)
	case client.IsErrConnectionFailed(err):
		return fmt.Errorf("%s: cannot reach the Docker Engine; check that dockerd is running: %w: %w", doing, cluster.ErrUnavailable, err)
	}
	if full(err.Error()) {
		return fmt.Errorf("%s: %w", doing, noRoom(cluster.ErrNoCapacity, err))
	}
	return fmt.Errorf("%s: %w: %w", doing, class(err), err)
}

func classified(err error) bool {
	return slices.ContainsFunc(cluster.Classes(), func(class error) bool { return errors.Is(err, class) })
}

// full recognises a full disk by the kernel's message, which the engine reports as an internal
// error.
func full(words string) bool { return strings.Contains(words, "no space left on device") }

// noRoom classifies a full disk of the engine. A new instance can go to another node
// (ErrNoCapacity); an existing one has to wait (ErrUnavailable).
func noRoom(class, err error) error {
	return fmt.Errorf("%w: the Docker Engine's disk is full; free some space there: %w", class, err)
}

func class(err error) error {
	switch {
	case cerrdefs.IsNotFound(err):
		return cluster.ErrNotFound
	case cerrdefs.IsInvalidArgument(err):
		return cluster.ErrInvalid
	case cerrdefs.IsConflict(err), cerrdefs.IsAlreadyExists(err):
		return cluster.ErrConflict
	case cerrdefs.IsPermissionDenied(err), cerrdefs.IsUnauthorized(err), forbidden(err.Error()):
		return cluster.ErrPermission
	}
	// broken connections and internal errors of the engine; a retry may help
	return cluster.ErrUnavailable
}

// forbidden recognises what a container can never do on this machine, such as using a capability
// that the machine itself lacks. The engine reports the kernel's message as an internal error.
func forbidden(words string) bool {
	return strings.Contains(words, "OCI runtime") && strings.Contains(words, "operation not permitted")
}
