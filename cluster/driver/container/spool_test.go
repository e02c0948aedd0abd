package container

import (
	"io"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestSpoolIsEncrypted(t *testing.T) {
	want := strings.Repeat("hunter2-hunter2 ", 20_000) // more than the buffer holds
	s, err := spool(t.TempDir(), func(w io.Writer) error {
		_, err := io.WriteString(w, want)
		return err
	})
	require.NoError(t, err)
	defer s.Close()
	stored, err := io.ReadAll(io.NewSectionReader(s.file, 0, 1<<20))
	if err != nil || len(stored) != len(want) || strings.Contains(string(stored), "hunter2") {
		t.Errorf("the disk has %d bytes that begin with %.20q: %v", len(stored), stored, err)
	}
	if got, err := io.ReadAll(s); err != nil || string(got) != want {
		t.Errorf("read %d bytes that begin with %.20q: %v", len(got), got, err)
	}
}
