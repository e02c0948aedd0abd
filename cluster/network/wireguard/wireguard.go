// Package wireguard keeps a WireGuard device configured. It uses the kernel's implementation, or
// else the program wireguard-go, which then outlives its caller.
//
// Its functions work in the network namespace of the calling thread.
package wireguard

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/statefile"
)

// Device is a WireGuard device whose peers are all reached at the same port.
type Device struct {
	Name    string
	KeyFile string // of its private key, which is created when it is first needed
	Port    int
}

// Create returns the device's link. It creates the link if that is missing.
func (d Device) Create(ctx context.Context) (netlink.Link, error) {
	link, err := netlink.LinkByName(d.Name)
	if !errors.As(err, new(netlink.LinkNotFoundError)) {
		return link, err
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = d.Name
	if err = netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: attrs}); errors.Is(err, unix.EOPNOTSUPP) {
		err = d.startProgram(ctx)
	}
	if err != nil {
		return nil, err
	}
	return netlink.LinkByName(d.Name)
}

// Configure gives the device exactly these peers, other than itself, and returns its public key.
// Each may send only from its own address. Peers that stay keep their sessions.
func (d Device) Configure(ctx context.Context, peers []cluster.MeshPeer) (public string, err error) {
	key, err := d.key()
	if err != nil {
		return "", err
	}
	client, err := wgctrl.New()
	if err != nil {
		return "", err
	}
	defer client.Close()
	defer d.killIfFrozen(ctx)()
	present, err := client.Device(d.Name)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) { // somebody has removed the program's socket
			err = errors.Join(err, d.removeLink())
		}
		return "", fmt.Errorf("read the device %s: %w", d.Name, err)
	}
	change := wgtypes.Config{Peers: d.changes(present.Peers, peers, key.PublicKey())}
	if present.PrivateKey != key {
		change.PrivateKey = &key
	}
	if present.ListenPort != d.Port {
		if err := d.checkPort(); err != nil {
			return "", err
		}
		change.ListenPort = &d.Port
	}
	if change.Peers != nil || change.PrivateKey != nil || change.ListenPort != nil {
		err = client.ConfigureDevice(d.Name, change)
	}
	return key.PublicKey().String(), cluster.Wrap(err, "configure the device %s", d.Name)
}

// checkPort is needed because wireguard-go may bind its port later, and then reports no failure.
func (d Device) checkPort() error {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: d.Port})
	if err != nil {
		return fmt.Errorf("UDP port %d is in use; stop the program or the published port that `ss -lunp` shows", d.Port)
	}
	return conn.Close()
}

// changes returns what turns the present peers into the wanted ones. It skips a malformed key, so
// that one node cannot break the links between the others.
func (d Device) changes(present []wgtypes.Peer, wanted []cluster.MeshPeer, own wgtypes.Key) (changes []wgtypes.PeerConfig) {
	stale, inUse := map[wgtypes.Key]wgtypes.Peer{}, map[string]bool{}
	for _, peer := range present {
		stale[peer.PublicKey] = peer
		for _, allowed := range peer.AllowedIPs {
			inUse[allowed.String()] = !peer.LastHandshakeTime.IsZero() || peer.PersistentKeepaliveInterval != 0
		}
	}
	for _, peer := range wanted {
		key, err := wgtypes.ParseKey(peer.Key)
		if err != nil || key == own || !peer.Address.Is4() {
			continue
		}
		allowed := net.IPNet{IP: peer.Address.AsSlice(), Mask: net.CIDRMask(32, 32)}
		switch had := stale[key]; {
		case len(had.AllowedIPs) != 1 || had.AllowedIPs[0].String() != allowed.String():
			change := wgtypes.PeerConfig{
				PublicKey:         key,
				Endpoint:          net.UDPAddrFromAddrPort(netip.AddrPortFrom(peer.Address, uint16(d.Port))),
				ReplaceAllowedIPs: true,
				AllowedIPs:        []net.IPNet{allowed},
			}
			// A peer with a new key has probably sent a handshake too early, and waits 5 s to
			// repeat it. Turning keepalives on starts one from this side at once.
			if inUse[allowed.String()] {
				change.PersistentKeepaliveInterval = new(25 * time.Second)
			}
			changes = append(changes, change)
		case had.PersistentKeepaliveInterval != 0 && !had.LastHandshakeTime.IsZero():
			changes = append(changes, wgtypes.PeerConfig{PublicKey: key, PersistentKeepaliveInterval: new(time.Duration(0))})
		}
		delete(stale, key)
	}
	for key := range stale {
		changes = append(changes, wgtypes.PeerConfig{PublicKey: key, Remove: true})
	}
	return changes
}

// key reads the private key. It replaces a missing or damaged one, because the peers learn the new
// public key.
func (d Device) key() (wgtypes.Key, error) {
	text, err := os.ReadFile(d.KeyFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return wgtypes.Key{}, err
	}
	key, err := wgtypes.ParseKey(strings.TrimSpace(string(text)))
	if err == nil {
		return key, nil
	}
	if key, err = wgtypes.GeneratePrivateKey(); err != nil {
		return key, err
	}
	return key, statefile.Write(d.KeyFile, []byte(key.String()+"\n"), true)
}

// Remove removes the device, its program and its key.
func (d Device) Remove(ctx context.Context) error {
	d.killProgram(ctx)
	err := d.removeLink()
	for _, name := range []string{d.socket(), d.KeyFile} {
		if failure := os.Remove(name); failure != nil && !errors.Is(failure, fs.ErrNotExist) {
			err = errors.Join(err, failure)
		}
	}
	return err
}

func (d Device) removeLink() error {
	link, err := netlink.LinkByName(d.Name)
	if err == nil {
		err = netlink.LinkDel(link)
	}
	if errors.As(err, new(netlink.LinkNotFoundError)) || errors.Is(err, unix.ENODEV) {
		return nil
	}
	return cluster.Wrap(err, "remove the device %s", d.Name)
}
