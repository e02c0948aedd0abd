package restic

import (
	"errors"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/internal/repoaddress"
	"github.com/ciaocloud/ciao/cluster/node/data/sandbox"
)

func TestExcerptHidesThePortOfTheProxy(t *testing.T) {
	for host, want := range map[string]string{"127.0.0.1": "dial 127.0.0.1:9000", "s3.example.com": "dial the node's proxy"} {
		r := &Repository{address: repoaddress.Address{Host: host, Port: 9000}}
		if got := r.excerpt("dial " + sandbox.Loopback); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// These faults of a node cannot be arranged in a test.
func TestErrorsOfTheTarget(t *testing.T) {
	const label = "xattr.LRemove /restore/files/a security.selinux: permission denied\n"
	for output, want := range map[string]error{
		label + "Fatal: There were 1 errors": nil,
		label + "Fatal: There were 2 errors": ErrFailed,
		label + "Fatal: interrupted":         ErrFailed,
		"xattr.LSet /restore/files/a system.posix_acl_access: invalid argument\nFatal: There were 1 errors": ErrFailed,
		"ignoring error for /files/a: write /restore/files/a: input/output error":                           ErrFailed,
		"ignoring error for /files/a: lchown /restore/files/a: operation not permitted":                     ErrFailed,
	} {
		var target targetErrors
		for line := range strings.SplitSeq(output, "\n") {
			target.take([]byte(line))
		}
		if got := target.explain(&Repository{}, ErrFailed); !errors.Is(got, want) || target.unset.count > 0 {
			t.Errorf("%q: got %v and %+v, want %v", output, got, target.unset, want)
		}
	}
}
