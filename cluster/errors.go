package cluster

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
)

// Classes of errors. Code wraps one with context: fmt.Errorf("…: %w", …). The HTTP API and the CLI
// turn the class into a status and an exit code.
var (
	ErrInvalid  = errors.New("invalid")        // the request can never succeed like this
	ErrNotFound = errors.New("not found")      // it does not exist, or the caller may not see it
	ErrExists   = errors.New("already exists") // the name or id is taken
	// the present state does not allow it, or has just changed
	ErrConflict   = errors.New("conflict")
	ErrPermission = errors.New("not permitted") // the caller's certificate does not allow it
	ErrOverQuota  = errors.New("over quota")    // the tenant's quota does not allow it
	ErrNoCapacity = errors.New("no capacity")   // no node can take it now
	ErrTooLarge   = errors.New("too large")     // beyond a documented bound
	// a necessary part does not answer; a retry may help
	ErrUnavailable = errors.New("unavailable")
	// a deadline passed; the state says how far the work got
	ErrTimeout = errors.New("deadline exceeded")
)

// Classes lists all classes. If an error has several, the first one in this order counts.
func Classes() []error {
	return []error{
		ErrOverQuota, ErrPermission, ErrNotFound, ErrExists, ErrTooLarge, ErrInvalid, ErrNoCapacity, ErrConflict, ErrTimeout, ErrUnavailable,
	}
}

// Wrap says what failed, and returns nil if err is nil.
func Wrap(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), err)
}

// A RefError names the resource that an error is about: the one that was not found, or the name
// that is taken. It may be another resource than the request's, such as a workload's image.
type RefError struct {
	Kind string // singular, as in commands: instance, ssh-key, external-ip
	Ref  string // the name or id
	Err  error
}

func (e *RefError) Error() string { return e.Err.Error() }

// Unwrap returns the error with the class.
func (e *RefError) Unwrap() error { return e.Err }

// About adds the resource that err is about, and leaves its text alone. The noun is written as in a
// sentence, such as "SSH key".
func About(noun, ref string, err error) error {
	return &RefError{Kind: strings.ToLower(strings.ReplaceAll(noun, " ", "-")), Ref: ref, Err: err}
}

// NotFound returns a [RefError] of class ErrNotFound.
func NotFound(noun, ref string) error {
	return About(noun, ref, fmt.Errorf("%s %q: %w", noun, ref, ErrNotFound))
}

// NameTaken returns a [RefError] of class ErrExists, which ends with the remedy.
func NameTaken(noun, name, remedy string) error {
	return About(noun, name, fmt.Errorf("%s name %q: %w: %s", noun, name, ErrExists, remedy))
}

// Plural returns the plural of a noun.
func Plural(noun string) string {
	if stem, found := strings.CutSuffix(noun, "ry"); found {
		return stem + "ries"
	}
	return noun + "s"
}

// DiskFull replaces an error that was caused by a full disk by one that says what to do. It returns
// other errors unchanged.
func DiskFull(directory string, err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: the disk of %s is full: free some space there", ErrUnavailable, directory)
	}
	return err
}

// A FieldError is one problem of one field of a user's document.
type FieldError struct {
	Path    string // for example requirements.memory_mib
	Problem string // for example must be at least 4
}

func (e FieldError) Error() string { return e.Path + ": " + e.Problem }

// Problems collects field errors; the zero value is ready.
type Problems []FieldError

// Add adds a problem.
func (p *Problems) Add(path, format string, args ...any) {
	*p = append(*p, FieldError{Path: path, Problem: fmt.Sprintf(format, args...)})
}

// AddIf adds a problem if something is wrong.
func (p *Problems) AddIf(wrong bool, path, format string, args ...any) {
	if wrong {
		p.Add(path, format, args...)
	}
}

// Err returns nil without problems, otherwise an error of class ErrInvalid that lists them.
func (p Problems) Err() error {
	if len(p) == 0 {
		return nil
	}
	return p
}

// MaxProblems is how many problems an error lists. It only counts the others.
const MaxProblems = 20

func (p Problems) Error() string {
	var lines []string
	for _, problem := range p[:min(len(p), MaxProblems)] {
		lines = append(lines, problem.Error())
	}
	if len(p) > MaxProblems {
		lines = append(lines, fmt.Sprintf("and %d more", len(p)-MaxProblems))
	}
	return strings.Join(lines, "; ")
}

// Is gives Problems the class ErrInvalid.
func (p Problems) Is(target error) bool { return target == ErrInvalid }
