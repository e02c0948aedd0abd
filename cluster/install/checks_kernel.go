package install

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/cluster/network/firewall"
	"github.com/ciaocloud/ciao/cluster/network/netns"
	"github.com/ciaocloud/ciao/internal/hint"
)

// kernelFeature is a part of the kernel that may have been left out of its build.
type kernelFeature struct {
	name string
	try  func(*firewall.Tables) error // runs in a temporary network namespace
}

// nodeFeatures are those that tenants' networks need.
func nodeFeatures() []kernelFeature {
	return []kernelFeature{
		{"bridges (CONFIG_BRIDGE)", tryLink(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "bridge"}})},
		{"veth links (CONFIG_VETH)", tryLink(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "veth"}, PeerName: "peer"})},
		{"VXLAN (CONFIG_VXLAN)", tryLink(&netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: "vxlan"}, VxlanId: 1})},
		{"nftables' bridge family (CONFIG_NF_TABLES_BRIDGE)", tryRule("bridge", "filter", "prerouting", "counter drop")},
		{"connection tracking (CONFIG_NFT_CT)", tryRule("ip", "filter", "forward", "ct state new accept")},
		{"NAT (CONFIG_NFT_NAT)", tryRule("ip", "nat", "prerouting", "dnat to 192.0.2.1")},
		{"masquerading (CONFIG_NFT_MASQ)", tryRule("ip", "nat", "postrouting", "masquerade")},
		{"reject rules (CONFIG_NFT_REJECT)", tryRule("ip", "filter", "input", "reject")},
		{"route lookups in rules (CONFIG_NFT_FIB_IPV4)", tryRule("ip", "filter", "prerouting", "fib daddr type local accept")},
	}
}

// TryKernel refuses a kernel that cannot run singlevm's nodes, underlay and gateway. It uses each
// feature in a temporary network namespace, and returns [cluster.ErrPermission] if it may not.
func TryKernel() error {
	features := append(nodeFeatures(), kernelFeature{"macvlan links (CONFIG_MACVLAN)", tryMacvlan})
	if _, err := os.Stat("/proc/sys/net/ipv6"); err == nil {
		features = append(features, kernelFeature{"IPv6 route lookups in rules (CONFIG_NFT_FIB_IPV6)", tryRule("ip6", "filter", "prerouting", "fib daddr type local accept")})
	}
	return tryFeatures(features)
}

func tryFeatures(features []kernelFeature) error {
	if err := unix.Access("/proc/sys/net/ipv4/ip_forward", unix.W_OK); errors.Is(err, unix.EROFS) {
		return fmt.Errorf("%w: /proc/sys is read-only, as in a container, so the cluster cannot configure its network: run it on the host, or %s", cluster.ErrConflict, hint.UseVM())
	}
	tried := "network namespaces (CONFIG_NET_NS)"
	namespace, err := netns.New()
	if err == nil {
		defer namespace.Close()
		tried = "nftables (CONFIG_NF_TABLES)"
		err = firewall.WithTables(namespace, func(tables *firewall.Tables) error {
			for _, feature := range features {
				tried = feature.name
				if err := netns.Inside(namespace, func() error { return feature.try(tables) }); err != nil {
					return err
				}
			}
			return nil
		})
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: this process may not use %s, as in an unprivileged container: run it on the host, or %s", cluster.ErrPermission, tried, hint.UseVM())
	}
	for _, unsupported := range []error{unix.EOPNOTSUPP, unix.ENOENT, unix.EAFNOSUPPORT, unix.EPROTONOSUPPORT, unix.EINVAL} {
		if errors.Is(err, unsupported) {
			return lacksFeature(kernelRelease(), "/lib/modules", tried)
		}
	}
	return fmt.Errorf("try %s: %w", tried, err)
}

// lacksFeature explains a missing feature. modules has a directory for each installed kernel.
func lacksFeature(release, modules, feature string) error {
	installed, _ := os.ReadDir(modules) // a kernel may have no modules
	switch {
	case strings.Contains(strings.ToLower(release), "microsoft"):
		return fmt.Errorf("%w: WSL's kernel lacks %s, which a cluster needs: %s", cluster.ErrConflict, feature, hint.UseVM())
	case len(installed) > 0 && !slices.ContainsFunc(installed, func(d fs.DirEntry) bool { return d.Name() == release }):
		return fmt.Errorf("%w: the running kernel %s lacks %s, and its modules are gone, as after an upgrade: reboot, or %s", cluster.ErrConflict, release, feature, hint.UseVM())
	}
	return fmt.Errorf("%w: the kernel %s lacks %s, which a cluster needs: boot your distribution's standard kernel, or %s", cluster.ErrConflict, release, feature, hint.UseVM())
}

func tryLink(link netlink.Link) func(*firewall.Tables) error {
	return func(*firewall.Tables) error { return netlink.LinkAdd(link) }
}

// tryMacvlan uses the bridge that nodeFeatures have created.
func tryMacvlan(*firewall.Tables) error {
	parent, err := netlink.LinkByName("bridge")
	if err != nil {
		return err
	}
	return netlink.LinkAdd(&netlink.Macvlan{LinkAttrs: netlink.LinkAttrs{Name: "macvlan", ParentIndex: parent.Attrs().Index}})
}

func tryRule(family, kind, hook, rule string) func(*firewall.Tables) error {
	return func(tables *firewall.Tables) error {
		return tables.Change([]network.TableChange{{Replace: true, Table: network.Table{
			ID:     network.TableID{Family: family, Name: kind + "_" + hook},
			Chains: []network.Chain{{Name: hook, Type: kind, Hook: hook, Policy: "accept", Rules: []network.Rule{{Name: "trial", Text: rule}}}},
		}}})
	}
}

func kernelRelease() string {
	var name unix.Utsname
	_ = unix.Uname(&name) // it fails only for a bad pointer
	return unix.ByteSliceToString(name.Release[:])
}
