package remote

import "testing"

func TestSplitPath(t *testing.T) {
	for _, test := range []struct{ arg, system, instance, path string }{
		{"web:/a:b", "linux", "web", "/a:b"},
		{"c:/a", "linux", "c", "/a"},
		{`C:\a`, "windows", "", `C:\a`},
		{`\\?\C:\a`, "windows", "", `\\?\C:\a`},
		{"db:a", "windows", "db", "a"},
		{"./a:b", "linux", "", "./a:b"},
		{"-", "linux", "", "-"},
	} {
		if instance, path := SplitPath(test.arg, test.system); instance != test.instance || path != test.path {
			t.Errorf("%s on %s is %q and %q", test.arg, test.system, instance, path)
		}
	}
}
