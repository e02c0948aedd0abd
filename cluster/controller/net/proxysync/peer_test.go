package proxysync

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

func TestBadStatusEndsTheStream(t *testing.T) {
	for _, c := range []struct {
		name   string
		output io.Reader
		want   string
	}{
		{"good ones in pieces", iotest.OneByteReader(strings.NewReader(`{"version":2}` + "\n" + `{"version":3}` + "\n")), "<nil>"},
		{"not JSON", strings.NewReader("{}\nhello\n"), "its status is not readable"},
		{"a future version", strings.NewReader(`{"version":4}` + "\n"), "it confirms a state that it was not sent"},
		{"an endless line", strings.NewReader(strings.Repeat(" ", maxStatusBytes+1)), "its status has more than"},
	} {
		p := &peer{timing: timingOf(1000), state: routing.State{Version: 3}}
		p.proxy = func(_ context.Context, _ string, _ io.Reader, statuses io.Writer) error {
			_, err := io.Copy(statuses, c.output)
			if connected := p.report().connected(); connected != (err == nil) {
				t.Errorf("%s: connected is %t", c.name, connected)
			}
			return err
		}
		_ = p.attend(t.Context()) // the report has it
		if got := fmt.Sprint(p.report().refusal); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
