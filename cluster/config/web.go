package config

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// WebPort is the usual port of `ciao run web`.
const WebPort = 8893

// WebOnIngress is the value of web.listen with which the ingress serves the web UI.
const WebOnIngress = "ingress"

// Web configures the web UI that users log in to. The controller reads the log-in settings.
type Web struct {
	// address of the web UI's daemon, such as `:8893`, or `ingress` to serve it through the
	// ingress, in which case the controllers need that value too; empty disables it
	Listen string `yaml:"listen"`
	// the address that browsers open, such as `https://cloud.example.com:8893`, without a path;
	// `http` only for `localhost`. The controller puts it in invitation links, and no tenant can
	// have a route for its host; required with `web.listen`
	//
	// After loading, it is an origin as browsers write it.
	URL string `yaml:"url"`
	// file with the UI's TLS certificate chain; without it, the daemon serves plain HTTP to
	// `web.proxies`
	Certificate string `yaml:"certificate"`
	// file with the certificate's key
	Key string `yaml:"key"`
	// addresses or prefixes of reverse proxies, such as `[127.0.0.1]`; `X-Forwarded-For` is trusted
	// only from them
	Proxies []string `yaml:"proxies,omitempty"`
	// users without a second factor can only set one up; read by controllers, and not allowed with
	// `web.oidc`
	RequireSecondFactor bool `yaml:"require_second_factor,omitempty"`
	// single sign-on with an OpenID Connect provider
	OIDC OIDC `yaml:"oidc,omitempty"`
}

// OIDC names the OpenID Connect provider that users log in with.
type OIDC struct {
	// the provider's URL, exactly as in its ID tokens; the controller needs it too; empty disables
	// single sign-on
	Issuer string `yaml:"issuer"`
	// the application's id at the provider; the controller needs it too; required with the issuer
	ClientID string `yaml:"client_id"`
	// file with the client secret; empty for a public client
	ClientSecretFile string `yaml:"client_secret_file"`
	// the provider's name: the button says "Log in with LABEL"; `single sign-on` by default
	Label string `yaml:"label"`
	// scopes to request besides `openid`; `[profile, email]` by default
	//
	// After loading, they include openid.
	Scopes []string `yaml:"scopes,omitempty"`
	// CA certificate file for the provider; the controller needs it too; the system's CAs by
	// default
	CA string `yaml:"ca"`
	// who may log in without a role; read by controllers. Each condition that is set must hold, and
	// an empty section admits nobody
	NewUsers OIDCFilter `yaml:"new_users,omitempty" null:"written"`
}

// OIDCFilter limits who may log in before having had a role. Every condition that is set must hold.
type OIDCFilter struct {
	// domains of verified e-mail addresses, such as `[example.com]`; all by default
	Domains []string `yaml:"domains,omitempty"`
	// required claims with their accepted values, such as `{groups: [developers]}`
	Claims map[string][]string `yaml:"claims,omitempty"`
}

// closeEmptyFilter makes a new_users without any condition admit nobody, by requiring a domain that
// cannot exist. Refusing the file instead would keep the daemons from starting.
func (o *OIDC) closeEmptyFilter(places yamlfile.Places) {
	if _, written := places["web.oidc.new_users"]; written && o.Issuer != "" && len(o.NewUsers.Domains)+len(o.NewUsers.Claims) == 0 {
		o.NewUsers.Domains = []string{"new-users-is-empty.invalid"}
	}
}

// LoadWeb reads the cluster file for `ciao run web`, which needs neither scheduler nor underlay.
func LoadWeb(name string) (Cluster, error) {
	return load(name, func(name string, data []byte) (Cluster, error) {
		return parseCluster(name, data, "scheduler.addresses", "network.underlay")
	})
}

// OnIngress reports whether the daemon listens only for its node's ingress proxy.
func (w Web) OnIngress() bool { return w.Listen == WebOnIngress }

// Host returns the host of URL as routes name it. It is empty for an address.
func (w Web) Host() string {
	u, err := url.Parse(w.URL)
	if err != nil {
		return ""
	}
	host, _ := cluster.CanonicalHost(u.Hostname())
	return host
}

// FitsIngress reports whether the ingress can serve URL, which must be an origin.
func (w Web) FitsIngress() bool { return w.Host() != "" && w.URL == "https://"+w.Host() }

// ProxyPrefixes returns Proxies as prefixes.
func (w Web) ProxyPrefixes() (prefixes []netip.Prefix) {
	for _, proxy := range w.Proxies {
		if prefix, err := parseProxy(proxy); err == nil {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

func parseProxy(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		return address.Unmap().Prefix(address.Unmap().BitLen())
	}
	return netip.ParsePrefix(text)
}

// WebOrigin checks a value of web.url, and returns it as browsers write it in the Origin header.
func WebOrigin(text string) (string, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" {
		return "", fmt.Errorf("%q is not a URL such as https://cloud.example.com:%d", text, WebPort)
	}
	host := strings.ToLower(u.Hostname())
	address, notIP := netip.ParseAddr(host)
	port, badPort := strconv.ParseUint(u.Port(), 10, 16)
	switch {
	case notIP != nil && !cluster.ValidHostname(host), address.IsUnspecified(), address.Zone() != "", u.Port() != "" && (badPort != nil || port == 0):
		return "", fmt.Errorf("%q has no host and port that a browser can open; use a URL such as https://cloud.example.com:%d", text, WebPort)
	case u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "":
		return "", fmt.Errorf("%q must have only a scheme, a host and a port: the UI cannot be served below a path", text)
	case u.Scheme == "http" && !loopback(host):
		return "", fmt.Errorf("%q would send passwords unencrypted; use https", text)
	case address.Is6():
		host = "[" + address.String() + "]"
	}
	if port != 0 && port != map[string]uint64{"http": 80, "https": 443}[u.Scheme] {
		host += ":" + strconv.FormatUint(port, 10)
	}
	return u.Scheme + "://" + host, nil
}

func (w *Web) setDefaults() {
	if origin, err := WebOrigin(w.URL); err == nil {
		w.URL = origin
	}
	if w.OIDC.Issuer == "" {
		return
	}
	setDefault(&w.OIDC.Label, "single sign-on")
	if len(w.OIDC.Scopes) == 0 {
		w.OIDC.Scopes = []string{"profile", "email"}
	}
	if !slices.Contains(w.OIDC.Scopes, "openid") {
		w.OIDC.Scopes = append(w.OIDC.Scopes, "openid")
	}
}

func (w Web) validate(problems *cluster.Problems) {
	if _, err := WebOrigin(w.URL); w.URL != "" && err != nil {
		problems.Add("web.url", "%v", err)
	}
	for _, file := range [][2]string{{"certificate", w.Certificate}, {"key", w.Key}, {"oidc.client_secret_file", w.OIDC.ClientSecretFile}, {"oidc.ca", w.OIDC.CA}} {
		// The value is not quoted, because it may be the secret itself.
		problems.AddIf(file[1] != "" && !filepath.IsAbs(file[1]), "web."+file[0], "must be the absolute path of a file")
	}
	problems.AddIf((w.Certificate == "") != (w.Key == ""), "web.certificate", "certificate and key go together; name both files or none")
	for i, proxy := range w.Proxies {
		_, err := parseProxy(proxy)
		problems.AddIf(err != nil, fmt.Sprintf("web.proxies[%d]", i), "%q is not an address or a prefix, such as 127.0.0.1 or 10.0.0.0/24", proxy)
	}
	w.OIDC.validate(problems)
	problems.AddIf(w.RequireSecondFactor && w.OIDC.Issuer != "", "web.require_second_factor",
		"applies to passwords, which web.oidc replaces; remove it, and require a second factor at the identity provider")
	if w.Listen == "" {
		return
	}
	if w.OnIngress() {
		problems.AddIf(!w.FitsIngress(), "web.listen", "ingress needs a web.url with https, a DNS name and no port, such as https://cloud.example.com")
		problems.AddIf(w.Certificate != "", "web.certificate", "is not used with web.listen: ingress, which orders one; remove it and web.key")
		problems.AddIf(len(w.Proxies) > 0, "web.proxies", "is not used with web.listen: ingress; remove it, and use `ciao update ingress --trusted-proxies`")
		return
	}
	host, _, _ := net.SplitHostPort(w.Listen)
	switch plain := strings.HasPrefix(w.URL, "http:"); {
	case !validHostPort(w.Listen):
		problems.Add("web.listen", "%q is not an address such as :%d, or ingress", w.Listen, WebPort)
	case w.URL == "":
		problems.Add("web.listen", "needs web.url, the address that browsers open, such as https://cloud.example.com:%d", WebPort)
	case plain && w.Certificate != "":
		problems.Add("web.url", "must begin with https, because web.certificate is set")
	case !plain && w.Certificate == "" && len(w.Proxies) == 0:
		problems.Add("web.listen", "needs web.certificate and web.key, or web.proxies with the address of a reverse proxy that terminates TLS")
	case plain && !loopback(host) && len(w.Proxies) == 0:
		problems.Add("web.listen", "would serve plain HTTP to the network; use 127.0.0.1:%d, or https in web.url", WebPort)
	}
}

func (o OIDC) validate(problems *cluster.Problems) {
	const at = "web.oidc."
	if o.Issuer == "" {
		used := o.ClientID+o.ClientSecretFile+o.Label+o.CA != "" || len(o.Scopes)+len(o.NewUsers.Domains)+len(o.NewUsers.Claims) > 0
		problems.AddIf(used, at+"issuer", "is missing: the provider's URL, such as https://accounts.example.com")
		return
	}
	switch u, err := url.Parse(o.Issuer); {
	case err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http" || u.User != nil || u.RawQuery != "" || u.Fragment != "":
		problems.Add(at+"issuer", "%q is not a URL such as https://accounts.example.com", o.Issuer)
	case u.Scheme == "http" && !loopback(u.Hostname()):
		problems.Add(at+"issuer", "%q would send tokens unencrypted; use https", o.Issuer)
	case strings.HasSuffix(u.Path, "/.well-known/openid-configuration"):
		problems.Add(at+"issuer", "must be the issuer itself; remove /.well-known/openid-configuration")
	}
	problems.AddIf(o.ClientID == "", at+"client_id", "is missing: the id that the provider gave this application")
	problems.AddIf(len(o.Label) > 64, at+"label", "must have at most 64 bytes")
	for i, scope := range o.Scopes {
		problems.AddIf(scope == "" || strings.ContainsFunc(scope, func(r rune) bool { return r <= ' ' || r > '~' }),
			fmt.Sprintf("%sscopes[%d]", at, i), "%q is not a scope; write a list such as [profile, email]", scope)
	}
	for i, domain := range o.NewUsers.Domains {
		problems.AddIf(!cluster.ValidHostname(strings.ToLower(domain)) || !strings.Contains(strings.Trim(domain, "."), ".") || strings.HasSuffix(domain, "."),
			fmt.Sprintf("%snew_users.domains[%d]", at, i), "%q is not a domain such as example.com; write no @ and no wildcard", domain)
	}
	for _, claim := range slices.Sorted(maps.Keys(o.NewUsers.Claims)) {
		values := o.NewUsers.Claims[claim]
		problems.AddIf(len(values) == 0 || slices.Contains(values, ""), at+"new_users.claims."+claim, "needs a list of accepted values, such as [ciao-users]")
	}
}

// WebWarning is not empty if tenants can publish ports on the host of web.url. It recognizes this
// machine and the controller's, and resolves their names.
func (c Cluster) WebWarning() string {
	u, err := url.Parse(c.Web.URL)
	if err != nil || c.Web.URL == "" || c.Network.External != SharedAddress || loopback(u.Hostname()) || !slices.Contains(c.Launcher.Roles, string(cluster.Network)) {
		return ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	resolve := func(host string) []string {
		addresses, _ := net.DefaultResolver.LookupHost(ctx, host) // a name may resolve only for browsers
		return append(addresses, host)
	}
	controller, _, _ := net.SplitHostPort(c.Controller.Address)
	nodes := resolve(controller)
	own, _ := net.InterfaceAddrs()
	for _, address := range own {
		ip, _, _ := strings.Cut(address.String(), "/")
		nodes = append(nodes, ip)
	}
	direct := c.Web.Listen != "" && len(c.Web.Proxies) == 0
	if !direct && !slices.ContainsFunc(resolve(u.Hostname()), func(address string) bool { return slices.Contains(nodes, address) }) {
		return ""
	}
	return "tenants can publish ports on " + u.Hostname() + " (network.external is shared), and browsers send the session cookie to every port of a host; " +
		"unless you trust all tenants, serve web.url from a machine without CNCIs or the ingress"
}
