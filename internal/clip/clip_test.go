package clip

import "testing"

func TestCharactersStayWhole(t *testing.T) {
	for _, test := range []struct{ text, bytes, runes string }{
		{"abc", "abc", "abc"},
		{"abcd", "abc…", "abc…"},
		{"äöü", "ä…", "äöü"},
		{"a€€€", "a…", "a€€…"},
	} {
		if bytes, runes := Bytes(test.text, 3, "…"), Runes(test.text, 3); bytes != test.bytes || runes != test.runes {
			t.Errorf("got %q and %q, want %+v", bytes, runes, test)
		}
	}
}
