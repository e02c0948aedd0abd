package container

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestOnlyOwnMountsAreLabelled(t *testing.T) {
	require.Root(t)
	volume, granted := t.TempDir(), t.TempDir()
	instance := driver.Instance{
		Directory: t.TempDir(),
		Volumes:   []driver.Volume{{Place: storage.Place{Directory: volume}}},
		Grants:    []driver.Grant{{Resource: cluster.HostResource{Directory: granted}}},
	}
	instance.Spec.Files = []cluster.File{{Target: "/etc/app.conf"}}
	require.NoError(t, errors.Join(driver.WriteFiles(instance, 0, 0), os.MkdirAll(volume+"/a/b", 0o700), os.Symlink(granted, volume+"/link")))
	var d Driver
	d.hooking.known = true
	for _, confined := range []bool{false, true} {
		d.hooking.selinux.Store(confined)
		require.NoError(t, d.relabel(t.Context(), func(string, string) {}, ownSources(instance)...))
		for path, want := range map[string]bool{volume: confined, volume + "/a/b": confined, instance.Binds()[0].Source: confined, granted: false} {
			label := make([]byte, len(containerFile))
			if _, err := unix.Lgetxattr(path, selinuxAttribute, label); (string(label) == containerFile) != want {
				t.Errorf("with SELinux %t, %s has the label %q (%v)", confined, path, label, err)
			}
		}
	}
}
