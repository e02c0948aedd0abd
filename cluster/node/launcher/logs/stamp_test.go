package logs

import (
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/driver"
)

func TestStamperBeginsAtAWholeLine(t *testing.T) {
	var got strings.Builder
	s := NewStamper(&got, time.Unix(2, 0), true)
	for _, chunk := range []driver.LogChunk{
		{Time: time.Unix(1, 0), Text: []byte("old\nbegun ")},
		{Time: time.Unix(3, 0), Text: []byte("before\na\nb")},
		{Time: time.Unix(0, 0), Text: []byte("\nclock set back\n")},
	} {
		s.Write([]driver.LogChunk{chunk})
	}
	want := "1970-01-01T00:00:02.999999999Z a\n1970-01-01T00:00:03.000000000Z b\n1970-01-01T00:00:00.000000000Z clock set back\n"
	if got.String() != want {
		t.Errorf("got %q, want %q", got.String(), want)
	}
}
