package tree_test

//test:tier push

import (
	"fmt"
	"os"
	"testing"
)

// TestMain runs the tests in the root of the tree.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}
