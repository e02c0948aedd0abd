// Package outside makes a server beyond this machine, in a namespace that has one link to it and no
// route to a cluster's underlay. So the server can answer only what the machine's NAT translates.
// It needs root.
package outside

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/network/netns"
)

// Way is by which addresses the machine and the server reach each other in one family.
type Way struct{ Machine, Server netip.Prefix }

// port is where the server listens.
const port = "80"

// URL is where the server answers: / with the caller's address, as the server sees it, and /N with
// N bytes.
func (w Way) URL() string { return "http://" + net.JoinHostPort(w.Server.Addr().String(), port) + "/" }

// Server is a server beyond this machine.
type Server struct {
	Ways []Way    // that the machine's kernel can use
	Own  []string // URLs where the machine itself serves the same, at its end of the link

	http  *http.Server
	space *os.File
}

// The names of what New makes.
const (
	namespace = "bat-outside"
	link      = "batoutside"
)

// ways are a part of TEST-NET-3 (RFC 5737), and one of IPv6's range for documentation (RFC 3849).
var ways = []Way{
	{Machine: netip.MustParsePrefix("203.0.113.129/30"), Server: netip.MustParsePrefix("203.0.113.130/30")},
	{Machine: netip.MustParsePrefix("2001:db8:cb00:71ff::1/64"), Server: netip.MustParsePrefix("2001:db8:cb00:71ff::2/64")},
}

// New makes the server, and the machine's link to it. A machine has one at a time: New replaces
// what a killed program left.
func New() (*Server, error) {
	s := &Server{http: &http.Server{ReadHeaderTimeout: 5 * time.Second, Handler: http.HandlerFunc(answer)}}
	_, err := os.Stat("/proc/sys/net/ipv6")
	for _, way := range ways {
		if err == nil || way.Server.Addr().Is4() {
			s.Ways = append(s.Ways, way)
		}
	}
	if err := s.make(); err != nil {
		s.Close()
		return nil, fmt.Errorf("create the outside server: %w", err)
	}
	return s, nil
}

func answer(w http.ResponseWriter, r *http.Request) {
	if size, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/")); err == nil {
		_, _ = w.Write(make([]byte, size)) // the caller counts
	} else if caller, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		fmt.Fprintln(w, caller.Addr().Unmap())
	}
}

func (s *Server) make() (err error) {
	if err := Remove(); err != nil {
		return err
	}
	if s.space, err = netns.Make(namespace, func(*os.File) error { return nil }); err != nil {
		return err
	}
	attributes := netlink.NewLinkAttrs()
	attributes.Name = link
	near := &netlink.Veth{LinkAttrs: attributes, PeerName: "eth0", PeerNamespace: netlink.NsFd(int(s.space.Fd()))}
	if err := netlink.LinkAdd(near); err != nil {
		return err
	}
	var machine, server []netip.Prefix
	for _, way := range s.Ways {
		machine, server = append(machine, way.Machine), append(server, way.Server)
	}
	if err := bringUp(near, machine); err != nil {
		return err
	}
	err = netns.Inside(s.space, func() error {
		far, err := netlink.LinkByName("eth0")
		if err == nil {
			err = bringUp(far, server)
		}
		if err == nil {
			_, err = s.serve(port, server)
		}
		return err
	})
	if err == nil {
		s.Own, err = s.serve("0", machine)
	}
	return err
}

// bringUp gives a link addresses that are good at once, also where the machine has IPv6 off on new
// links.
func bringUp(link netlink.Link, addresses []netip.Prefix) error {
	for _, prefix := range addresses {
		address, err := netlink.ParseAddr(prefix.String())
		if err != nil {
			return err
		}
		if prefix.Addr().Is6() {
			address.Flags = unix.IFA_F_NODAD
			for _, setting := range []string{"accept_dad", "disable_ipv6"} {
				if err := os.WriteFile("/proc/sys/net/ipv6/conf/"+link.Attrs().Name+"/"+setting, []byte("0"), 0); err != nil {
					return err
				}
			}
		}
		if err := netlink.AddrReplace(link, address); err != nil {
			return err
		}
	}
	return netlink.LinkSetUp(link)
}

// serve returns where it does. It listens on each family separately: Go asks once whether there is
// IPv6, and did so in another namespace.
func (s *Server) serve(port string, addresses []netip.Prefix) (urls []string, err error) {
	var listeners []net.Listener
	for _, address := range addresses {
		listener, err := net.Listen("tcp", net.JoinHostPort(address.Addr().String(), port))
		if err != nil {
			return nil, err
		}
		listeners, urls = append(listeners, listener), append(urls, "http://"+listener.Addr().String())
	}
	for _, listener := range listeners {
		// Close ends it, which is the only error it can have
		go func() { _ = s.http.Serve(listener) }()
	}
	return urls, nil
}

// Close removes all of it.
func (s *Server) Close() error {
	err := s.http.Close()
	if s.space != nil {
		err = errors.Join(err, s.space.Close())
	}
	return errors.Join(err, Remove())
}

// Remove removes the namespace and the link of a server, if there are any.
func Remove() error {
	err := removeLink(link)
	if _, missing := os.Stat(netns.Path(namespace)); missing == nil {
		err = errors.Join(err, netns.Remove(namespace))
	}
	return err
}

func removeLink(name string) error {
	link, err := netlink.LinkByName(name)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return nil
	}
	if err == nil {
		err = netlink.LinkDel(link)
	}
	return err
}
