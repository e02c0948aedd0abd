package daemon

import (
	"net/netip"
	"strings"

	"golang.org/x/net/http/httpproxy"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/outbound"
)

// outboundProxy returns the proxy for servers outside the cluster: that of the cluster file, or
// else that of the environment.
func outboundProxy(n config.Network) *httpproxy.Config {
	if n.Proxy == "" {
		return httpproxy.FromEnvironment()
	}
	return &httpproxy.Config{HTTPSProxy: n.Proxy, NoProxy: strings.Join(n.NoProxy, ",")}
}

// s3Proxy is outboundProxy for backups and channels. The environment's proxy is optional, because
// it may be meant only for the CA, and backups up to release 0.4 ignored it.
func s3Proxy(n config.Network) outbound.Upstream {
	return outbound.Upstream{For: outboundProxy(n).ProxyFunc(), Optional: n.Proxy == ""}
}

// outboundNetwork returns how this machine connects to the servers that users name.
func outboundNetwork(n config.Network) (reach outbound.Network, err error) {
	reach.Upstream = s3Proxy(n)
	if reach.Blocked, err = parsePrefixes("network.blocked", n.Blocked); err != nil {
		return reach, err
	}
	if underlay, err := netip.ParsePrefix(n.Address); err == nil { // the machine of an isolated node may have no address there
		reach.Blocked = append(reach.Blocked, underlay)
	}
	reach.Allowed, err = parsePrefixes("network.allowed", n.Allowed)
	return reach, err
}
