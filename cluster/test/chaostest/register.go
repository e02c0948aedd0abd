package chaostest

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Register is the history of one stored value, which clients read and write concurrently. It
// starts as zero, and each write must have a new value. It is safe for concurrent use.
type Register struct {
	began time.Time
	mu    sync.Mutex
	all   []porcupine.Operation
}

// access is a read or a write of a value.
type access struct {
	writes bool
	value  int
}

// never is the return time of an unanswered write, which may take effect at any later time.
const never = math.MaxInt64

// NewRegister begins a history now.
func NewRegister() *Register { return &Register{began: time.Now()} }

// Write records a write, and returns its error.
func (r *Register) Write(value int, write func() error) error {
	operation := porcupine.Operation{Input: access{true, value}, Call: r.now(), Return: never}
	err := write()
	if err == nil {
		operation.Return = r.now()
	}
	r.add(operation)
	return err
}

// Read records a read unless it fails, and returns its error.
func (r *Register) Read(read func() (int, error)) error {
	call := r.now()
	value, err := read()
	if err == nil {
		r.add(porcupine.Operation{Input: access{false, value}, Call: call, Return: r.now()})
	}
	return err
}

func (r *Register) now() int64 { return int64(time.Since(r.began)) }

func (r *Register) add(operation porcupine.Operation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, operation)
}

// Answered returns the number of reads and writes that have succeeded.
func (r *Register) Answered() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.all {
		if o.Return != never {
			n++
		}
	}
	return n
}

var oneValue = porcupine.Model{
	Init: func() any { return 0 },
	Step: func(state, input, _ any) (bool, any) {
		a := input.(access)
		return a.writes || a.value == state, a.value
	},
}

// ErrNotLinearizable means that an acknowledged write was lost or reordered, or a read was stale.
var ErrNotLinearizable = errors.New("the history is not linearizable")

// Check returns ErrNotLinearizable unless some order of the operations explains all reads.
func (r *Register) Check() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	seen := map[access]bool{}
	for _, o := range r.all {
		seen[o.Input.(access)] = true
	}
	// Drop failed writes whose value was never read: they can be ordered last, and each would
	// double the search space.
	relevant := slices.DeleteFunc(slices.Clone(r.all), func(o porcupine.Operation) bool {
		return o.Return == never && !seen[access{false, o.Input.(access).value}]
	})
	if !porcupine.CheckOperations(oneValue, relevant) {
		return fmt.Errorf("%w: %d operations", ErrNotLinearizable, len(relevant))
	}
	return nil
}
