// Package advice keeps the command that an error suggests apart from its cause, so that front ends
// without a command line can leave it out.
package advice

import (
	"errors"
	"fmt"
	"strings"
)

const separator = "; "

type advised struct {
	error  // its text includes the advice
	advice string
}

func (a advised) Unwrap() error { return a.error }

// Add returns an error whose text ends with a semicolon and the advice.
func Add(err error, advice string) error {
	return Mark(fmt.Errorf("%w%s%s", err, separator, advice), advice)
}

// Mark is like Add for an error whose text already has the advice, such as one that another process
// has sent. Without an error or without advice, it returns err.
func Mark(err error, advice string) error {
	if err == nil || advice == "" {
		return err
	}
	return advised{err, advice}
}

// Of returns the advice of an error, or "".
func Of(err error) string {
	a, _ := errors.AsType[advised](err)
	return a.advice
}

// Omit returns the text of an error without its advice.
func Omit(err error) string {
	if advice := Of(err); advice != "" {
		return strings.Replace(err.Error(), separator+advice, "", 1)
	}
	return err.Error()
}
