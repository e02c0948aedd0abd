// Package grant checks and opens the directories and devices of a node that operators have granted
// to tenants. It never reads or changes their content.
//
// [CheckDirectory] and [CheckDevice] answer the operator who creates a grant. [Open] and
// [FindDevice] run before each start, because disks are unmounted and devices are unplugged.
package grant

import (
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// Waiting returns the error of a start that must wait until a grant's problem is solved.
func Waiting(name string, problem error) error {
	return cluster.WithCause(fmt.Errorf("%w: waiting for grant %s: %v", cluster.ErrUnavailable, name, problem), cluster.CauseGrant)
}

// Refused returns the error of a resource that cannot be granted, or nil if there is no problem.
func Refused(problem error) error {
	if problem == nil {
		return nil
	}
	return fmt.Errorf("%w: %v", cluster.ErrInvalid, problem)
}

// within reports whether a clean path is directory itself or below it.
func within(name, directory string) bool {
	return directory == "/" || strings.HasPrefix(name+"/", directory+"/")
}
