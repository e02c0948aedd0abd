package yamlfile

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// repeat formats each number below n.
func repeat(n int, format string) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

// allocated returns the bytes that work allocates.
func allocated(work func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// Whatever a file holds, the work is a small multiple of its size, and the message is short.
func TestWorkIsBounded(t *testing.T) {
	long := strings.Repeat("k", 100_000)
	for name, test := range map[string]struct{ text, want string }{
		"unknown keys":    {repeat(10_000, "k%d: 1\n"), "stopped after 20 problems"},
		"repeated keys":   {strings.Repeat("name: a\n", 10_000), "stopped after 20 problems"},
		"wrong values":    {"ports:\n" + strings.Repeat("- port: x\n", 10_000), "stopped after 20 problems"},
		"a long number":   {"environment: {A: " + strings.Repeat("1,", 30_000) + "}", "a comma ends a value"},
		"a long key":      {"? " + long + "\n: 1\n", "is not a key"},
		"a long value":    {"limits: {grace: " + long + "}", "limits.grace"},
		"long paths":      {"? " + long + "\n: [" + strings.Repeat("a,", 10_000) + "]", "more than 200000 values or 8 MiB"},
		"many directives": {repeat(5_000, "%%TAG !a%d! b\n") + "---\nname: a\n", "%TAG directives"},
		"many documents": {
			strings.Repeat("---\nx-a: &a ["+strings.Repeat("a,", 400)+"]\nx-b: ["+strings.Repeat("*a,", 400)+"]\n", 20),
			"the file has more than 800000 values",
		},
	} {
		var err error
		bytes := allocated(func() { _, _, err = decode(test.text) })
		if err == nil || !strings.Contains(err.Error(), test.want) || len(err.Error()) > 4000 {
			t.Errorf("%s: %.5000v", name, err)
		}
		if bytes > 1000*uint64(len(test.text)) {
			t.Errorf("%s: %d bytes were allocated for %d", name, bytes, len(test.text))
		}
	}
}

// A caller that accepts unknown keys must still get the values and the problems after them.
func TestLenientProblemsHideNothing(t *testing.T) {
	r, _, err := decode(repeat(100, "k%d: 1\n") + "name: a\nread_only: perhaps\n")
	problems, _ := errors.AsType[Problems](err)
	if r.Name != "a" || len(problems) != MaxProblems+2 || problems[len(problems)-1].Lenient {
		t.Errorf("name %q, %d problems: %v", r.Name, len(problems), err)
	}
}
