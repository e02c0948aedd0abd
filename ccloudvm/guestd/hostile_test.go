package guestd

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/guest"
	"github.com/ciaocloud/ciao/internal/require"
)

// hostile makes a call whose output nobody reads, to a guest that answers with these bytes. It
// returns why the session has ended.
func hostile(t testing.TB, answer []byte) error {
	fromGuest, theirs := io.Pipe()
	fromHost, toGuest := io.Pipe()
	defer toGuest.Close()
	ours := struct {
		io.ReadCloser
		io.Writer
	}{fromGuest, toGuest}
	go func() {
		defer theirs.Close()
		input := bufio.NewReader(fromHost)
		nonce, _ := skipTo(input, []byte(magic), nonceSize)
		theirs.Write(slices.Concat([]byte("noise\x00"+magic), nonce, make([]byte, VersionSize)))
		readFrame(input)
		go io.Copy(io.Discard, input)
		theirs.Write(answer)
	}()
	s, err := Connect(t.Context(), ours, false)
	require.NoError(t, err)
	unread, output := io.Pipe()
	ended := make(chan error)
	go func() { ended <- s.Do(t.Context(), Call{Operation: "x", Stdout: output, Result: new(any)}) }()
	err = s.Wait()
	unread.Close()
	<-ended
	return err
}

func encode(frames ...frame) (b []byte) {
	for _, f := range frames {
		f.call = 1
		b = append(b, f.encode()...)
	}
	return b
}

func violations() map[string][]byte {
	full := frame{kind: kindOutput, payload: make([]byte, maxPayload)}
	return map[string][]byte{
		"garbage":              bytes.Repeat([]byte("y\n"), 1<<16),
		"a flood":              encode(slices.Repeat([]frame{full}, window/maxPayload+1)...),
		"a long frame":         encode(frame{kind: kindOutput, payload: make([]byte, maxPayload+1)}),
		"empty frames":         encode(frame{kind: kindOutput}),
		"unearned credit":      encode(withNumber(kindCredit, 1<<20)),
		"repeated notices":     encode(frame{kind: kindLingers}, frame{kind: kindLingers}),
		"no credit":            encode(withNumber(kindCredit, 0)),
		"a short status":       encode(frame{kind: kindExit, payload: []byte{1}}),
		"frames after the end": encode(full, withNumber(kindExit, 0), withNumber(kindExit, 0)),
		"a frame of the host":  encode(frame{kind: kindOpen}),
	}
}

func TestViolationsEndTheSession(t *testing.T) {
	for name, answer := range violations() {
		if err := hostile(t, answer); !errors.Is(err, errProtocol) || !errors.Is(err, guest.ErrLost) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzGuest looks for answers that make the host panic or hang.
func FuzzGuest(f *testing.F) {
	f.Add(encode(frame{kind: kindReply, payload: []byte(` {"result": 1}`)}, withNumber(kindCredit, 6), withNumber(kindExit, 9)))
	for _, answer := range violations() {
		f.Add(answer[:min(len(answer), 64)])
	}
	f.Fuzz(func(t *testing.T, answer []byte) { hostile(t, answer) })
}
