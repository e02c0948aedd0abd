package cli

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/cli/internal/exit"
)

// Hints follow kind and ref of an error, whatever its sentence says.
func TestHint(t *testing.T) {
	serveNames(t)
	c, err := (&session{host: testHost{}}).client(user)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for name, test := range map[string]struct{ kind, missing, asked, want string }{
		"another noun":                    {"image", "some of the imagez", "web", "; did you mean some of the images?"},
		"nothing similar":                 {"ssh-key", "x", "web", "; see `ciao list ssh-keys`"},
		"a kind that is no noun":          {"stream", "x", "web", ""},
		"an older controller":             {"", "", "some of the volumez", "; did you mean some of the volumes?"},
		"it lacks something else instead": {"", "", "some of the volumes", ""},
	} {
		problem := &api.Problem{Code: "not-found", Detail: "gone", Kind: test.kind, Ref: test.missing}
		twice := volumes.hint(t.Context(), c, test.asked, volumes.hint(t.Context(), c, test.asked, problem))
		if got := strings.TrimPrefix(twice.Error(), "gone"); got != test.want || exit.Code(twice) != 3 {
			t.Errorf("%s: %q with exit code %d, want %q", name, got, exit.Code(twice), test.want)
		}
	}
}
