package logmerge

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestLinesLeftInAPipeAreNotRecorded(t *testing.T) {
	for _, read := range []bool{false, true} {
		name := filepath.Join(t.TempDir(), "cursor")
		c, err := OpenCursorFile(name, "all")
		require.NoError(t, err)
		r, w, err := os.Pipe()
		require.NoError(t, err)
		if fmt.Fprintln(w, "a"); read {
			r.Read(make([]byte, 2))
		}
		r.Close()
		err = c.advance(t.Context(), w, []mergedLine{{after: &place{id: "one"}}})
		if _, missing := os.Stat(name); (err == nil) != read || (missing == nil) != read {
			t.Errorf("read: %t; saving gives %v, and the file %v", read, err, missing)
		}
		require.NoError(t, errors.Join(w.Close(), c.Close()))
	}
}
