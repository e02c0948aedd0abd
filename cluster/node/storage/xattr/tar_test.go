package xattr

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster/node/storage/xattr/xattrtest"
)

func TestACLsAsText(t *testing.T) {
	for name, text := range map[string]string{
		"GNU tar":      "user::rwx\nuser:7:rwx\t#effective:r-x\ngroup::---\nmask::r-x\nother::---\n",
		"bsdtar":       "user::rwx,group::---,other::---,user:lp:rwx:7,mask::r-x",
		"a name alone": "user::rwx,user:7:rwx,user:root:rwx,group::---,mask::r-x,other::---",
	} {
		if got := encodeACL(text); got != xattrtest.ACL {
			t.Errorf("%s: got %x, want %x", name, got, xattrtest.ACL)
		}
	}
}

func FuzzACL(f *testing.F) {
	f.Add("user:a:rwx:4294967296,:,#\nmask:1::::")
	f.Fuzz(func(t *testing.T, text string) {
		if got := encodeACL(text); len(got) > 4+8*len(text) {
			t.Errorf("%d bytes became %d", len(text), len(got))
		}
	})
}
