package display

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster/internal/imageupload"
)

// paced is a reader that takes its time for every piece.
type paced struct{ io.Reader }

func (p paced) Read(data []byte) (int, error) {
	time.Sleep(60 * time.Millisecond)
	return p.Reader.Read(data)
}

// TestProgressShowsAnUpload checks an upload that is resumed at a quarter. The line changes at most
// ten times a second, and is empty at the end.
func TestProgressShowsAnUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var shown, sent bytes.Buffer
		m := &Progress{out: &shown}
		rest := strings.Repeat("x", 3<<19) // one and a half of two MiB
		pieces := struct{ io.Writer }{&sent}
		_, err := io.CopyBuffer(pieces, imageupload.Watch(t.Context(), paced{strings.NewReader(rest)}, m, "uploading", 1<<19, 2<<20), make([]byte, 256<<10))
		m.End()
		if err != nil || sent.String() != rest {
			t.Errorf("sent %d bytes, %v", sent.Len(), err)
		}
		const anew = "\r\x1b[K" // a terminal's line
		want := anew
		for _, percent := range []int{37, 62, 87, 100} { // after every second piece, and at the end
			want += fmt.Sprintf("uploading: %d%% of 2.0 MiB", percent) + anew
		}
		if got := shown.String(); got != want {
			t.Errorf("it shows %q, want %q", got, want)
		}
	})
}

// TestProgressIsSilentWithoutATerminal checks that without a terminal nothing is written and the
// data stays the same.
func TestProgressIsSilentWithoutATerminal(t *testing.T) {
	var shown bytes.Buffer
	m := NewProgress(&shown)
	read, err := io.ReadAll(imageupload.Watch(t.Context(), iotest.OneByteReader(strings.NewReader("abc")), m, "uploading", 0, 3))
	m.End()
	if err != nil || string(read) != "abc" || shown.Len() != 0 {
		t.Errorf("read %q, %v; shown %q", read, err, shown.String())
	}
}
