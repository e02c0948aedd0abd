//go:build linux && !clientonly

package hostcli

import (
	"strings"
	"testing"
)

func TestTokenOfASavedFile(t *testing.T) {
	for name, saved := range map[string]string{
		"plain": "a.B\nmore\n", "a mark and CRLF": "\ufeffa.B\r\n", "no end of the line": "a.B",
		"UTF-16": "\xff\xfea\x00.\x00B\x00\r\x00\n\x00", "UTF-16, big end first": "\xfe\xff\x00a\x00.\x00B\x00\n",
	} {
		if got, err := readToken(strings.NewReader(saved)); strings.TrimSpace(got) != "a.B" || err != nil {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
