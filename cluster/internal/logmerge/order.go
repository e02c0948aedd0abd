package logmerge

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
)

const (
	mergeBytes   = 16 << 20  // of lines in memory
	cursorBytes  = 256 << 10 // the same with a cursor file
	lineOverhead = 48        // bytes of memory that a line takes besides its text
)

// mergedLine is a line as it is printed.
type mergedLine struct {
	order int64 // Unix nanoseconds; never before that of the instance's previous line
	text  string
	after *place // of its log, for a cursor file
}

// lineSorter prints lines in order of time, in bounded memory. It holds all lines back until
// printEarlier, and after that only until the second call of printDue. Slow output makes add wait.
type lineSorter struct {
	out     io.Writer
	limit   int      // of size
	backlog *Backlog // if set, earlier lines beyond it are dropped instead of spilled
	// printed, if set, gets the lines that have been written to out
	printed func([]mergedLine) error

	mu      sync.Mutex
	pending []mergedLine
	size    int   // of pending, in bytes
	earlier spill // what did not fit into pending before printEarlier
	live    bool  // printEarlier has been called
	due     int64 // order of the newest line that was pending at the last print
	floor   int64 // order of the newest dropped line
	failure error
}

// add returns the first error of the sorter.
func (s *lineSorter) add(line mergedLine) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending, s.size = append(s.pending, line), s.size+len(line.text)+lineOverhead
	switch {
	case s.size < s.limit:
	case s.live:
		s.print(true)
	case s.backlog != nil:
		s.trim()
	default:
		s.spill()
	}
	return s.failure
}

func (s *lineSorter) sort() {
	slices.SortStableFunc(s.pending, func(a, b mergedLine) int { return cmp.Compare(a.order, b.order) })
}

// trim keeps the newest pending lines that fit into the backlog. It keeps none that is older than a
// dropped one, which would leave a gap.
func (s *lineSorter) trim() {
	s.sort()
	drop := 0
	for ; drop < len(s.pending); drop++ {
		line := s.pending[drop]
		if line.order >= s.floor && s.size <= s.backlog.Bytes && len(s.pending)-drop <= s.backlog.Lines {
			break
		}
		s.size, s.floor, s.backlog.Cut = s.size-len(line.text)-lineOverhead, max(s.floor, line.order), true
	}
	s.pending = slices.Delete(s.pending, 0, drop)
}

func (s *lineSorter) spill() {
	if s.sort(); s.failure == nil {
		if err := s.earlier.add(s.pending); err != nil {
			s.failure = fmt.Errorf("cannot sort the logs in a temporary file (%w); select fewer lines with --since or --tail", err)
		}
	}
	s.pending, s.size = nil, 0
}

// printEarlier prints all lines so far.
func (s *lineSorter) printEarlier(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.earlier.close()
	if s.backlog != nil {
		s.trim()
	}
	if s.live = true; len(s.earlier.runs) == 0 {
		s.print(true)
	} else if s.spill(); s.failure == nil {
		out := bufio.NewWriter(s.out)
		s.failure = cmp.Or(s.earlier.merge(func(text []byte) error {
			_, err := out.Write(text)
			return cmp.Or(err, ctx.Err())
		}), out.Flush())
	}
	return s.failure
}

// printDue prints the pending lines: all, or those that have waited since the last call.
func (s *lineSorter) printDue(all bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.print(all)
	return s.failure
}

func (s *lineSorter) print(all bool) {
	s.sort()
	out := bufio.NewWriter(s.out)
	var later []mergedLine
	for i, line := range s.pending {
		if !all && line.order > s.due {
			later, s.due = slices.Clone(s.pending[i:]), s.pending[len(s.pending)-1].order
			break
		}
		if s.size -= len(line.text) + lineOverhead; s.failure == nil {
			out.WriteString(line.text)
		}
	}
	if s.failure = cmp.Or(s.failure, out.Flush()); s.failure == nil && s.printed != nil {
		s.failure = s.printed(s.pending[:len(s.pending)-len(later)])
	}
	s.pending = later
}
