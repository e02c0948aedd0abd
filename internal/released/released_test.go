package released

//test:tier push

import (
	"iter"
	"os"
	"strings"
	"testing"
)

// lines are those of a file of testdata.
func lines(t *testing.T, file string) iter.Seq[string] {
	t.Helper()
	text, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.SplitSeq(strings.TrimSpace(string(text)), "\n")
}
