package daemon

import (
	"strings"

	"golang.org/x/net/http/httpproxy"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/data/restic/proxy"
)

// outboundProxy returns the proxy for servers outside the cluster: that of the cluster file, or
// else that of the environment.
func outboundProxy(n config.Network) *httpproxy.Config {
	if n.Proxy == "" {
		return httpproxy.FromEnvironment()
	}
	return &httpproxy.Config{HTTPSProxy: n.Proxy, NoProxy: strings.Join(n.NoProxy, ",")}
}

// s3Proxy is outboundProxy for backups. The environment's proxy is optional, because it may be
// meant only for the CA, and backups up to release 0.4 ignored it.
func s3Proxy(n config.Network) proxy.Upstream {
	return proxy.Upstream{For: outboundProxy(n).ProxyFunc(), Optional: n.Proxy == ""}
}
