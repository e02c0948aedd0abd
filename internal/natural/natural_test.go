package natural

import "testing"

func TestCompare(t *testing.T) {
	ordered := []string{"", "9", "10", "DB", "web", "web-0", "web-2", "web-2-a", "web-2a", "web-010", "web-11", "web-99999999999999999999999", "web-a", "web1"}
	for i, a := range ordered {
		for _, b := range ordered[i+1:] {
			if Compare(a, b) >= 0 {
				t.Errorf("%q is not before %q", a, b)
			}
		}
	}
	if Compare("Web-01", "web-1") != 0 {
		t.Error("case or leading zeros matter")
	}
}
