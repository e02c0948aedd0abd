package cli_test

import (
	"strings"
	"testing"
)

func TestSelectorsOfOtherToolsAreNoted(t *testing.T) {
	parallel(t)
	start(t)
	for label, noted := range map[string]bool{"a=b,c=d": true, "a!=b": true, "a==b": true, "a": true, "a=b": false, "a=": false, "zones=a,b": false, "key=YQ==": false} {
		if s := ciao(t, "list", "instances", "--label", label); s.code != 0 || strings.Contains(s.err, "the one label") != noted {
			t.Errorf("--label %s: exit code %d, %q", label, s.code, s.err)
		}
	}
	refuses(t, 2, []string{"list", "instances", "-f", "json"}, "-o json")
}
