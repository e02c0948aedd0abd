package state

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestTail(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	tl := Tail{Path: path}
	write := func(text string) {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		require.NoError(t, err)
		defer f.Close()
		if _, err := f.WriteString(text); err != nil {
			t.Fatal(err)
		}
	}
	read := func() string {
		var all string
		for _, line := range tl.Lines() {
			all += string(line)
		}
		return all
	}
	var got []string
	got = append(got, read()) // not there yet
	write("a\nb")
	got = append(got, read(), read())
	write("c\n")
	got = append(got, read())
	require.NoError(t, os.WriteFile(path, []byte("new\n"), 0o600))
	got = append(got, read())
	if diff := cmp.Diff([]string{"", "a\n", "", "bc\n", "new\n"}, got); diff != "" {
		t.Errorf("what was read (-want +got):\n%s", diff)
	}
}
