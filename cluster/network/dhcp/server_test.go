package dhcp

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestTrimLog(t *testing.T) {
	s := NewServer(t.TempDir(), nil, slog.New(slog.DiscardHandler))
	path := filepath.Join(s.directory, logFile)
	for size, want := range map[int]int{maxLog: maxLog, maxLog + 1: 0} {
		require.NoError(t, os.WriteFile(path, make([]byte, size), 0o600))
		s.TrimLog()
		if left, err := os.ReadFile(path); err != nil || len(left) != want {
			t.Errorf("of %d bytes, %d are left: %v", size, len(left), err)
		}
	}
}
