package guestos_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/ccloudvm/guestd"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/vmtest"
	"github.com/ciaocloud/ciao/internal/require"
)

// dyingGuestd greets the host and takes a command. It hangs up at once, or after it has asked for
// the command's input and got the first byte.
func dyingGuestd(link net.Conn, starts bool) {
	defer link.Close()
	until := func(mark string) {
		for seen, b := []byte{}, []byte{0}; !bytes.HasSuffix(seen, []byte(mark)); seen = append(seen, b...) {
			if _, err := link.Read(b); err != nil {
				return
			}
		}
	}
	const magic = "\x00ccloudvm-guestd:"
	until(magic)
	io.WriteString(link, magic)
	io.CopyN(link, link, 16)
	link.Write(make([]byte, guestd.VersionSize))
	until("}\n") // the end of the arguments
	if starts {
		io.WriteString(link, "R\x00\x00\x00\x01\x00\x01 \n")
		until("\x00\x01\n\n")
	}
}

// A guest that is shutting down may still answer. A command must wait for the next boot then, and
// must never run twice.
func TestLostGuestdRepeatsOnlyACommandThatHasNotStarted(t *testing.T) {
	for _, starts := range []bool{false, true} {
		client := vmtest.LocalGuest(t, t.TempDir())
		g := &guestos.Guest{Login: func(context.Context) (*guest.Client, error) { return client, nil }}
		defer g.Close()
		ours, its := net.Pipe()
		go dyingGuestd(its, starts)
		session, err := guestd.Connect(t.Context(), ours, false)
		require.NoError(t, err)
		g.Use(session)
		var out guest.Output
		err = g.Run(t.Context(), guest.Command{Argv: []string{"cat"}, Stdin: strings.NewReader("input"), Stdout: &out})
		if starts && (!errors.Is(err, guest.ErrLost) || out.String() != "") || !starts && (err != nil || out.String() != "input") {
			t.Errorf("started %t: %q, %v", starts, &out, err)
		}
	}
}
