package lazyregexp

import "testing"

func TestOnlyTestsCompileAtOnce(t *testing.T) {
	panics := func(f func()) (did bool) {
		defer func() { did = recover() != nil }()
		f()
		return false
	}
	if !panics(func() { New("(") }) {
		t.Error("a test accepts an invalid expression")
	}
	inTest = false
	defer func() { inTest = true }()
	if invalid := New("("); !panics(func() { invalid.MatchString("") }) {
		t.Error("the first use accepts an invalid expression")
	}
}
