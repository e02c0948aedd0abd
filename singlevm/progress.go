package singlevm

import (
	"errors"
	"fmt"
	"io"
	"time"
)

// progress shows which steps are done and how long they took.
type progress struct{ out io.Writer }

func newProgress(out io.Writer) *progress { return &progress{out} }

// errLeftOut is the error of an optional step that was skipped and has said why.
var errLeftOut = errors.New("left out")

// markLeftOut begins the line of a step that was left out.
const markLeftOut = "-"

// step runs do, and prints its name, its time and whether it worked. A skipped step is no failure.
func (p *progress) step(name string, do func() error) error {
	start := time.Now()
	err := do()
	return p.done(name, time.Since(start), err)
}

// done prints the line of a step that has ended.
func (p *progress) done(name string, took time.Duration, err error) error {
	mark := "✓"
	switch {
	case errors.Is(err, errLeftOut):
		mark, err = markLeftOut, nil
	case err != nil:
		mark = "✗"
	}
	fmt.Fprintf(p.out, "%s %-58s %6.2f s\n", mark, name, took.Seconds())
	return err
}

func (p *progress) say(format string, args ...any) { fmt.Fprintf(p.out, format+"\n", args...) }
