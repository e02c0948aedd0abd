package cli

import (
	"strings"
	"testing"
)

func environment(pairs string) func(string) string {
	values := map[string]string{}
	for pair := range strings.SplitSeq(pairs, ",") {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}
	return func(name string) string { return values[name] }
}

func TestWhereTheBrowserIs(t *testing.T) {
	for _, test := range []struct {
		system, environment string
		uid                 int
		opener              string
		remote              bool
	}{
		{"linux", "WAYLAND_DISPLAY=w", 1000, "xdg-open", false},
		{"linux", "", 1000, "", true},
		{"linux", "DISPLAY=:0,SUDO_USER=ann,BROWSER=firefox", 0, "", false},
		{"linux", "SSH_CONNECTION=x,BROWSER=editor --open", 1000, "editor --open", true},
		{"darwin", "", 501, "open", false},
		{"darwin", "SSH_CONNECTION=x", 501, "", true},
	} {
		if got := desktopOf(test.system, environment(test.environment), test.uid); strings.Join(got.opener, " ") != test.opener || got.remote != test.remote {
			t.Errorf("%+v: %+v", test, got)
		}
	}
	got := forwardCommand(9000, environment("SSH_CONNECTION=192.0.2.9 5 192.0.2.1 2222,USER=root,SUDO_USER=ann"))
	if want := "ssh -N -L 9000:localhost:9000 -p 2222 ann@192.0.2.1"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
