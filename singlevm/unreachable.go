package singlevm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/templates"
)

// unreachableMetric is higher than that of the routes of the machine's link to the underlay.
const unreachableMetric = 65535

// unreachableRoutes keep packets to the underlay off the default route while the machine has no
// link to it. Their protocol is "kernel", because systemd-networkd deletes other foreign routes.
func unreachableRoutes() (routes []*netlink.Route) {
	prefixes := []string{underlayPrefix}
	if hasIPv6() {
		prefixes = append(prefixes, underlayPrefix6)
	}
	for _, prefix := range prefixes {
		_, destination, _ := net.ParseCIDR(prefix) // a constant
		routes = append(routes, &netlink.Route{Dst: destination, Type: unix.RTN_UNREACHABLE, Protocol: unix.RTPROT_KERNEL, Priority: unreachableMetric})
	}
	return routes
}

// addUnreachable does not replace a route: the gateway would react to the kernel's report.
func addUnreachable() error {
	for _, route := range unreachableRoutes() {
		if err := netlink.RouteAdd(route); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add an unreachable route for %s: %w", route.Dst, err)
		}
	}
	return nil
}

func removeUnreachable() error {
	for _, route := range unreachableRoutes() {
		if err := netlink.RouteDel(route); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("remove the unreachable route for %s: %w", route.Dst, err)
		}
	}
	return nil
}

// The unit that adds the routes at each boot, and the link that enables it. The supervisor owns the
// units whose names begin with "ciao-singlevm-".
const (
	bootUnit     = "/etc/systemd/system/ciao-underlay.service"
	bootUnitLink = "/etc/systemd/system/multi-user.target.wants/ciao-underlay.service"
)

// bootCommands add the routes with ip(8), because the cluster's directory may not be mounted before
// the network is up.
func bootCommands(ip string) (commands [][]string) {
	for _, route := range unreachableRoutes() {
		metric := strconv.Itoa(route.Priority)
		commands = append(commands, []string{ip, "route", "replace", "unreachable", route.Dst.String(), "proto", "kernel", "metric", metric})
	}
	return commands
}

// writeBootUnit does not reload systemd, because the unit matters only at the next boot.
func writeBootUnit() error {
	ip, missing := exec.LookPath("ip") // it is optional
	if missing != nil || !supervise.SystemdRuns() {
		return nil
	}
	text, err := templates.Render("singlevm/underlay.service", struct{ Commands [][]string }{bootCommands(ip)})
	if err != nil {
		return err
	}
	if old, _ := os.ReadFile(bootUnit); string(old) != text {
		if err := replaceFile(bootUnit, []byte(text), 0o644); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Dir(bootUnitLink), 0o755); err != nil {
		return err
	}
	if err := os.Symlink(bootUnit, bootUnitLink); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// removeDaemons removes the boot unit first, so that the supervisor's reload of systemd covers it.
func (s *Setup) removeDaemons(ctx context.Context) (err error) {
	if supervise.SystemdRuns() {
		err = errors.Join(os.RemoveAll(bootUnitLink), os.RemoveAll(bootUnit))
	}
	// The mappers end with the daemons, and volumes in the Ceph of --storage outlive the cluster.
	flush := func(id string, n Node) error { return s.remains(id, n).FlushVolumes(ctx) }
	return errors.Join(err, s.eachNode(flush), s.supervisor.Remove(ctx))
}
