package launcher

import (
	"bufio"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/driver"
)

func TestStamperBeginsAtAWholeLine(t *testing.T) {
	var got strings.Builder
	s := &stamper{out: bufio.NewWriter(&got), since: time.Unix(2, 0), stamps: true}
	for _, chunk := range []driver.LogChunk{
		{Time: time.Unix(1, 0), Text: []byte("old\nbegun ")},
		{Time: time.Unix(3, 0), Text: []byte("before\na\nb")},
		{Time: time.Unix(0, 0), Text: []byte("\nclock set back\n")},
	} {
		s.write([]driver.LogChunk{chunk})
	}
	want := "1970-01-01T00:00:02.999999999Z a\n1970-01-01T00:00:03.000000000Z b\n1970-01-01T00:00:00.000000000Z clock set back\n"
	if got.String() != want {
		t.Errorf("got %q, want %q", got.String(), want)
	}
}
