// Package advice keeps the command that an error suggests apart from its cause, so that front ends
// without a command line can leave it out.
package advice

import (
	"errors"
	"strings"
)

type advised struct {
	error
	advice string
}

func (a advised) Error() string { return a.error.Error() + "; " + a.advice }
func (a advised) Unwrap() error { return a.error }

// Add returns an error whose text ends with a semicolon and the advice.
func Add(err error, advice string) error { return advised{err, advice} }

// Omit returns the text of an error without its advice.
func Omit(err error) string {
	if a, ok := errors.AsType[advised](err); ok {
		return strings.Replace(err.Error(), a.Error(), a.error.Error(), 1)
	}
	return err.Error()
}
