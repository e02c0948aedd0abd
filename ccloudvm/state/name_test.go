package state

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
)

func TestChooseName(t *testing.T) {
	taken := []string{"ciao", "debian-12", "debian-12-2"}
	tests := []struct {
		asked, ref, want string
		class            error
	}{
		{"", "ciao", "ciao-2", nil},
		{"", "debian-12", "debian-12-3", nil},
		{"", "./work/My_box.yaml", "My-box", nil},
		{"", "https://example.com/ünï.yml", "n", nil},
		{"", "./-.yaml", "vm", nil},
		{"mine", "ciao", "mine", nil},
		{"ciao", "debian-12", "", ccloudvm.ErrExists},
		{"-x", "ciao", "", ccloudvm.ErrInvalid},
		{"a.b", "ciao", "", ccloudvm.ErrInvalid},
		{"../x", "ciao", "", ccloudvm.ErrInvalid},
		{strings.Repeat("x", 64), "ciao", "", ccloudvm.ErrInvalid},
	}
	for _, tt := range tests {
		got, err := ChooseName(tt.asked, tt.ref, taken)
		if got != tt.want || !errors.Is(err, tt.class) {
			t.Errorf("ChooseName(%q, %q) = %q, %v; want %q, %v", tt.asked, tt.ref, got, err, tt.want, tt.class)
		}
	}
}
