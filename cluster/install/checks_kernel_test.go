package install

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/cluster/network/networktest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestKernelFeaturesAreTried(t *testing.T) {
	require.Root(t)
	require.NoError(t, TryKernel())
	for _, missing := range []kernelFeature{
		{"an unknown link", tryLink(&netlink.GenericLink{LinkAttrs: netlink.LinkAttrs{Name: "absent"}, LinkType: "absent"})},
		{"an unknown family", tryRule("absent", "filter", "prerouting", "counter drop")},
		{"an unknown chain type", tryRule("bridge", "nat", "prerouting", "counter drop")},
	} {
		if err := tryFeatures([]kernelFeature{missing}); !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "lacks "+missing.name) {
			t.Errorf("%s: %v", missing.name, err)
		}
	}
}

func TestReadOnlyKernelSettingsAreRefused(t *testing.T) {
	require.Root(t)
	var setUp, err error
	netns.OnThreadOfItsOwn(func() {
		if setUp = unix.Unshare(unix.CLONE_NEWNS); setUp == nil {
			setUp = unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, "")
		}
		for _, flags := range []uintptr{unix.MS_BIND, unix.MS_BIND | unix.MS_REMOUNT | unix.MS_RDONLY} {
			if setUp == nil {
				setUp = unix.Mount("/proc/sys", "/proc/sys", "", flags, "")
			}
		}
		err = TryKernel()
	})
	require.NoError(t, setUp)
	if !errors.Is(err, cluster.ErrConflict) || !strings.Contains(err.Error(), "/proc/sys is read-only") {
		t.Errorf("got %v", err)
	}
}

func TestKernelRemedies(t *testing.T) {
	modules := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(modules, "6.17.2-arch1"), 0o755))
	for release, want := range map[string]string{"6.6.87.2-microsoft-standard-WSL2": "WSL's kernel", "6.17.1-arch1": "reboot", "6.17.2-arch1": "standard kernel"} {
		if got := lacksFeature(release, modules, "bridges").Error(); !strings.Contains(got, want) || !strings.Contains(got, "ccloudvm create ciao") {
			t.Errorf("%s: %s", release, got)
		}
	}
}

func TestDefaultAddressIsNotTheVPNs(t *testing.T) {
	require.Root(t)
	require.Command(t, "ip")
	const links = `ip link add lan up type veth peer name end; ip link set end up; ip address add 10.1.0.2/24 dev lan
		ip route add default via 10.1.0.1 metric 100
		ip tuntap add vpn mode tun; ip link set vpn up; ip address add 10.8.0.2/24 dev vpn; `
	for routes, want := range map[string]string{
		"ip route add 0.0.0.0/1 dev vpn; ip route add 128.0.0.0/1 dev vpn": "lan 10.1.0.2",
		"ip route add default dev vpn metric 50":                           "lan 10.1.0.2",
		"ip route add default dev vpn table 52; ip rule add lookup 52":     "lan 10.1.0.2",
		"ip route del default; ip route add default dev vpn":               "vpn 10.8.0.2",
	} {
		networktest.NewSpace(t).Do(func() error {
			if out, err := exec.Command("sh", "-ec", links+routes).CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			link, address, err := place("")
			if got := link + " " + address; got != want {
				t.Errorf("%s: got %s, want %s", routes, got, want)
			}
			return err
		})
	}
}
