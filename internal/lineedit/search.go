package lineedit

import (
	"strings"
	"unicode/utf8"
)

// search is an incremental search backwards through the history.
type search struct {
	query    string
	match    string
	index    int    // of match in the history; -1 before the first one
	original string // the line before the search
	failed   bool
	done     bool
}

// press handles a key. A key that it does not consume ends the search, and applies to the match.
func (s *search) press(k key, history *History) (consumed bool) {
	from := max(0, s.index)
	switch {
	case k.literal:
		s.query += k.text
	case k.text == keySearch:
		from = s.index + 1
	case k.text == keyBackspace || k.text == "\b":
		_, size := utf8.DecodeLastRuneInString(s.query)
		s.query, from = s.query[:len(s.query)-size], 0
	case k.text == keyAbort:
		s.match, s.done = s.original, true
		return true
	default:
		s.done = true
		return false
	}
	s.failed = true
	for i := from; i < history.Len() && s.failed; i++ {
		if line := history.At(i); strings.Contains(line, s.query) && (k.text != keySearch || line != s.match) {
			s.match, s.index, s.failed = line, i, false
		}
	}
	return true
}

func (s *search) prompt() string {
	if s.failed {
		return "(no match: " + s.query + ") "
	}
	return "(search: " + s.query + ") "
}
