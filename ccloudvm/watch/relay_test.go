package watch

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestRelayFollowsAMount plays the agent for a share that is mounted late, changed, and unmounted.
func TestRelayFollowsAMount(t *testing.T) {
	dir := t.TempDir()
	statuses := make(chan string, 10)
	relay := Relay{
		Mounts: func() ([]Mount, <-chan struct{}) { return []Mount{{Tag: "src", Path: dir, MappedOwners: true}}, nil },
		Skip:   func(string) bool { return false },
		Report: func(_, status string) { statuses <- status },
	}
	input, requests := io.Pipe()
	answers, output := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	group.Go(func() { relay.serve(ctx, &agent{requests: requests}, answers) })
	defer func() { cancel(); input.Close(); output.Close(); group.Wait() }()
	reader := bufio.NewReader(input)
	expect := func(requests ...string) {
		t.Helper()
		for _, want := range requests {
			if got, err := reader.ReadString(0); got != want+"\x00" {
				t.Fatalf("request %q, %v; want %q", got, err, want)
			}
		}
	}
	answer := func(line, want string) {
		t.Helper()
		fmt.Fprintln(output, line)
		if got := <-statuses; got != want {
			t.Fatalf("after %q the status is %q, want %q", line, got, want)
		}
	}

	expect("1 add 0 src")
	answer("a login script's noise\ndone 7\nabsent 1", "off: it is not mounted in the guest")
	answer("mounted 1", Starting)
	expect("1 d- -1 .", "1 end 0 ")
	answer("done 1", On)
	require.NoError(t, os.Symlink("nowhere", filepath.Join(dir, "new link")))
	expect("1 -a -1 ./new link", "1 end 0 ")
	fmt.Fprintln(output, "unmounted 1")
	expect("1 remove 0 ", "2 add 0 src")
}
