package simulation

import (
	"log"
	"os"
	"slices"
	"testing"
)

// TestMain stands in for ciao when Run starts the test program as its child.
func TestMain(m *testing.M) {
	if !slices.Equal(os.Args[1:], []string{"run", NodesRole}) {
		m.Run()
	} else if err := ServeNodes(os.Stdin, os.Stdout); err != nil {
		log.Fatal(err)
	}
}
