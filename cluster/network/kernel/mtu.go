package kernel

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// setFarMTU sets the MTU of the other end of a veth, which a container or process may have taken
// into its own namespace. Otherwise it would keep sending packets that its port drops.
func (e *executor) setFarMTU(name string, mtu int) error {
	link, err := e.links.LinkByName(name)
	if err != nil || link.Type() != "veth" {
		return err
	}
	path, found := e.farNamespaces()[link.Attrs().NetNsID]
	if !found {
		return nil // nothing runs there
	}
	namespace, err := netns.Open(path)
	if err != nil {
		return err // the next pass looks again
	}
	defer namespace.Close()
	links, err := openHandle(namespace, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer links.Close()
	end, err := links.LinkByIndex(link.Attrs().ParentIndex)
	if err != nil || end.Type() != "veth" || end.Attrs().ParentIndex != link.Attrs().Index {
		return err
	}
	return links.LinkSetMTU(end, mtu)
}

// farNamespaces returns the paths of the processes' namespaces, by the ids that links have for
// them. A change of the MTU is rare enough to look at every process.
func (e *executor) farNamespaces() map[int]string {
	if e.others == nil {
		e.others = map[int]string{}
		entries, _ := os.ReadDir("/proc") // without it, none is found
		for _, entry := range entries {
			if pid, err := strconv.Atoi(entry.Name()); err == nil {
				if id, err := e.links.GetNetNsIdByPid(pid); err == nil && id >= 0 && e.others[id] == "" {
					e.others[id] = fmt.Sprintf("/proc/%d/ns/net", pid)
				}
			}
		}
	}
	return e.others
}
