package dhcp

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
)

func TestNameServers(t *testing.T) {
	directory := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(directory, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}
	direct := file("direct", "search lab\nnameserver 192.0.2.1\nnameserver fd00::1\nnameserver 192.0.2.2\n")
	stub, behind := file("stub", "nameserver 127.0.0.53\n"), file("behind", "nameserver 192.0.2.3\n")
	own := file("own", "nameserver 192.0.2.9\nnameserver ::1\n")
	missing := filepath.Join(directory, "missing")
	for _, c := range []struct {
		files []string
		want  string // servers, and those behind the relay
	}{
		{[]string{direct, behind}, "[192.0.2.1 192.0.2.2] []"},
		{[]string{stub, behind}, "[192.0.2.3] []"},
		{[]string{stub, missing}, "[127.0.0.53] [127.0.0.53]"},
		{[]string{own, missing}, "[127.0.0.53] [192.0.2.9 ::1]"},
		{[]string{missing, missing}, "[127.0.0.53] [127.0.0.1]"},
	} {
		reachable := func(a netip.Addr) bool { return a.String() != "192.0.2.9" }
		if got := fmt.Sprint(NameServers(c.files, reachable)); got != c.want {
			t.Errorf("%v name %s, want %s", c.files, got, c.want)
		}
	}
}
