// Package xattrtest gives files extended attributes of each kind, and checks which ones a copy has.
package xattrtest

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/internal/require"
)

// The attributes that a tenant may have.
const (
	User       = "user.note=100%"
	Access     = "system.posix_acl_access"
	Default    = "system.posix_acl_default"
	Capability = "security.capability"
)

// ACL is user::rwx,user:7:rwx,group::---,mask::r-x,other::--- in the kernel's form.
const ACL = "\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + "\x02\x00\x07\x00\x07\x00\x00\x00" +
	"\x04\x00\x00\x00\xff\xff\xff\xff" + "\x10\x00\x05\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"

var values = map[string]string{
	User: "\x00\xfe", Access: ACL, Default: ACL, Capability: "\x00\x00\x00\x02\x00\x04" + strings.Repeat("\x00", 14),
	"trusted.note": "x", "security.note": "x",
}

// Give sets the named attributes, and two that no copy may get. It needs root.
func Give(t testing.TB, file string, names ...string) {
	t.Helper()
	for _, name := range append(names, "trusted.note", "security.note") {
		require.NoError(t, unix.Setxattr(file, name, []byte(values[name]), 0))
	}
}

// Want checks that a file has the named attributes, and no others of those that Give sets.
func Want(t testing.TB, file string, names ...string) {
	t.Helper()
	require.NoError(t, unix.Access(file, unix.F_OK))
	buffer := make([]byte, 256)
	for name, want := range values {
		if !slices.Contains(names, name) {
			want = ""
		}
		size, _ := unix.Getxattr(file, name, buffer)
		if got := string(buffer[:max(size, 0)]); got != want {
			t.Errorf("%s of %s is %q, want %q", name, file, got, want)
		}
	}
}
