package agent

import (
	"cmp"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
)

// An api is a model provider that the agent can use.
type api struct {
	Keys    []string `yaml:"keys" single:"true"` // variables; the first that has a value is used
	Host    string   `yaml:"host"`
	BaseURL string   `yaml:"base_url_variable"` // names a gateway that replaces Host
}

// A Key is a variable whose value stays on the host.
type Key struct {
	Variable string
	Hosts    []string // as in --secret VARIABLE=HOSTS
}

// Access is what a sandbox must provide for an agent.
type Access struct {
	Keys  []Key             // at least one, unless the agent needs none
	Hosts []string          // entries for the egress allow-list, including the keys' hosts
	Env   map[string]string // for the agent's process; never a real key
}

// guestLocalhost is the guest's address for the host's localhost.
const guestLocalhost = "10.0.2.2"

// Access selects one key for each API that the user has a key for. getenv reads the host's
// environment, and has reports whether a key variable has a value.
func (a *Agent) Access(getenv func(string) string, has func(variable string) bool) (Access, error) {
	access := Access{Env: map[string]string{}}
	maps.Copy(access.Env, a.spec.Env)
	var variables, hosts []string
	for _, api := range a.spec.APIs {
		variables = append(variables, api.Keys...)
		i := slices.IndexFunc(api.Keys, has)
		if i < 0 {
			continue
		}
		host := api.Host
		if api.BaseURL != "" && getenv(api.BaseURL) != "" {
			var err error
			if host, access.Env[api.BaseURL], err = gateway(api.BaseURL, getenv(api.BaseURL)); err != nil {
				return Access{}, err
			}
		}
		access.Keys, hosts = append(access.Keys, Key{api.Keys[i], []string{host}}), append(hosts, host)
	}
	if last := len(variables) - 1; last >= 0 && len(access.Keys) == 0 {
		names := variables[last]
		if last > 0 {
			names = strings.Join(variables[:last], ", ") + " or " + names
		}
		return Access{}, invalid("%s needs a key; export %s, or name a command that prints the key under secrets in your settings file", a.Title, names)
	}
	for _, host := range append(hosts, a.spec.Hosts...) {
		if !slices.Contains(access.Hosts, host) {
			access.Hosts = append(access.Hosts, host)
		}
	}
	return access, nil
}

// gateway returns the allow-list entry for a base URL, and the URL as the guest must write it.
// Errors do not quote the URL, which may contain a password.
func gateway(variable, value string) (host, guestURL string, err error) {
	u, err := url.Parse(strings.TrimSpace(value))
	switch {
	case err == nil && u.Scheme == "http":
		return "", "", invalid("%s is an http URL, but a sandbox inserts keys only into HTTPS requests; use an https URL, or unset the variable", variable)
	case err != nil || u.Scheme != "https" || u.Hostname() == "":
		return "", "", invalid("%s is not an https URL; write one such as https://gateway.example.com, or unset the variable", variable)
	case u.User != nil || u.RawQuery != "":
		return "", "", invalid("%s has a user name or a query, which could reveal a credential to the guest; remove that part of the URL", variable)
	}
	name, port := strings.ToLower(u.Hostname()), cmp.Or(u.Port(), "443")
	switch {
	case name == "localhost" || name == "127.0.0.1" || name == "::1":
		host, u.Host = "localhost:"+port, guestLocalhost+":"+port
	case port == "443" && net.ParseIP(name) == nil:
		host = name
	default:
		host = net.JoinHostPort(name, port)
	}
	if err := checkHost(host); err != nil {
		return "", "", invalid("%s: %v", variable, err)
	}
	return host, u.String(), nil
}
