package subpath

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestHostMountStaysInItsGrant(t *testing.T) {
	require.Root(t)
	v, in := volume(t, "")
	require.NoError(t, errors.Join(os.Symlink("../outside", in("up")), os.Mkdir(in("nested"), 0o755), unix.Mount("tmpfs", in("nested"), "tmpfs", 0, "")))
	defer unix.Unmount(in("nested"), unix.MNT_DETACH)
	hostMount := func(subpath string, writable, readOnly bool) HostMount {
		return HostMount{driver.Grant{Name: "g", Resource: cluster.HostResource{Directory: v.Place.Directory, Writable: writable}}, subpath, readOnly}
	}
	for m, want := range map[HostMount]string{
		hostMount("data/note", false, true):  "<nil>",
		hostMount("new/deep", true, false):   "<nil>",
		hostMount("typo", true, true):        "waiting for grant g",
		hostMount("typo", false, true):       "grant g is read-only",
		hostMount("up/new", true, false):     "leaves the grant",
		hostMount("nested/new", true, false): "another file system",
	} {
		if got := fmt.Sprint(m.Prepare(t.Context(), nil, true)); !strings.Contains(got, want) {
			t.Errorf("%+v: got %s, want %s", m, got, want)
		}
	}
	// Only the writable mount has created its subpath.
	require.NoError(t, errors.Join(os.Remove(in("new/deep")), os.Remove(in("../outside")), os.Mkdir(in("typo"), 0o755), os.Mkdir(in("nested/new"), 0o755)))

	m, id := hostMount("", false, true), uuid.NewString()
	release, err := m.Stage(t.Context(), id)
	require.NoError(t, err)
	defer release()
	if err := os.Mkdir(filepath.Join(m.Source(id), "nested/new"), 0o755); !errors.Is(err, unix.EROFS) {
		t.Errorf("a write to the nested mount of a read-only grant: %v", err)
	}
}
