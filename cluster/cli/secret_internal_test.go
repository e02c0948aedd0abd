package cli

import (
	"strings"
	"testing"
)

func TestHiddenLine(t *testing.T) {
	for keys, want := range map[string]string{ // an empty result is a refusal
		"pässx\x7f\r":                    "päss",
		"ä\x7f\x7fa\r":                   "a",
		"\x1b[200~pasted\r\x1b[201~\r":   "pasted",
		"\x1b[200~one\rtwo\r\x1b[201~\r": "",
		"left\x1b[D\r":                   "",
		"half\x03":                       "",
	} {
		in := strings.NewReader(keys)
		got, err := readHiddenLine(in)
		if string(got) != want || (err != nil) != (want == "") || in.Len() > 0 {
			t.Errorf("%q: got %q, %v, and %d bytes are left for the shell", keys, got, err, in.Len())
		}
	}
}
