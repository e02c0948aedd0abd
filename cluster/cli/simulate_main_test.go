//go:build linux && !clientonly

package cli

import (
	"context"
	"os"
	"testing"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// TestMain is ciao when `ciao simulate` starts the test program as its child.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "run" {
		os.Exit(Run(context.Background(), "test", os.Args[1:], terminal.Standard()))
	}
	m.Run()
}
