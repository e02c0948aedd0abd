package portforward

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/stream"
)

// ssh keeps its proxy's input open until the output ends.
func TestPipeEndsWithItsOutput(t *testing.T) {
	var out strings.Builder
	f := Forwarder{Out: &out, Forward: func(ctx context.Context, _ uint16, conn stream.Duplex) error {
		io.CopyN(conn, conn, 5)
		conn.CloseWrite()
		<-ctx.Done()
		return ctx.Err()
	}}
	if err := f.Pipe(t.Context(), 22, strings.NewReader("hello, and more")); err != nil || out.String() != "hello" {
		t.Errorf("got %q, %v", out.String(), err)
	}
}
