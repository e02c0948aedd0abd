package edgeapi

import (
	"errors"
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
)

// Problem is an error on the wire. It keeps the class of the original error.
type Problem struct {
	Class   string `json:"class,omitempty"` // text of one of cluster.Classes
	Message string `json:"message"`
}

// Errorf returns an error of a class, without the class in its text.
func Errorf(class error, format string, args ...any) error {
	return &Problem{Class: class.Error(), Message: fmt.Sprintf(format, args...)}
}

// ProblemOf converts an error that is not nil.
func ProblemOf(err error) *Problem {
	for _, class := range cluster.Classes() {
		if errors.Is(err, class) {
			return &Problem{Class: class.Error(), Message: err.Error()}
		}
	}
	return &Problem{Message: err.Error()}
}

func (p *Problem) Error() string { return p.Message }

// Unwrap returns the class, or nil if it is unknown.
func (p *Problem) Unwrap() error {
	for _, class := range cluster.Classes() {
		if class.Error() == p.Class {
			return class
		}
	}
	return nil
}
