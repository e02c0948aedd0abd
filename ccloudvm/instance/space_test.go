package instance

import (
	"testing"
)

func TestIsFull(t *testing.T) {
	for stat, want := range map[string]bool{
		"90000 4096 500 1000\n": false,
		"3 4096 500 1000\n":     true,
		"90000 4096 0 1000\n":   true,
		"90000 4096 0 0\n":      false,
		"":                      false,
	} {
		if got := isFull(stat); got != want {
			t.Errorf("isFull(%q) = %t", stat, got)
		}
	}
}
