package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// EnvProxy gives the services of one cluster an HTTP proxy. Its value has the form
// "CONTROLLER:PORT http=URL https=URL no=LIST". Pass the environment through [EnvironFor], so that
// no other cluster gets the proxy or its password.
const EnvProxy = "CIAO_COMPOSE_PROXY"

// proxyVariables maps the keys of [EnvProxy] to the variables that they set. http_proxy is left
// out: BusyBox's wget reads it but ignores no_proxy, which would break many health checks.
var proxyVariables = map[string][]string{
	"http":  {"HTTP_PROXY"},
	"https": {"HTTPS_PROXY", "https_proxy"},
	"no":    {"NO_PROXY", "no_proxy"},
}

// EnvironFor removes [EnvProxy] from an environment unless it is for the controller at host:port.
func EnvironFor(controller string, environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(variable string) bool {
		value, isProxy := strings.CutPrefix(variable, EnvProxy+"=")
		return isProxy && (controller == "" || !strings.HasPrefix(value, controller+" "))
	})
}

// readProxy parses [EnvProxy], and adds the names of the project's services to its exceptions.
func (t *translator) readProxy() {
	words := strings.Fields(t.proxySetting)
	if len(words) == 0 {
		return
	}
	proxy := types.NewMapping(words[1:])
	for name := range proxy {
		if proxyVariables[name] == nil { // the message must not quote a password
			t.refuse(key{"services"}, "%s is not valid; write it as CONTROLLER:PORT http=URL https=URL no=LIST", EnvProxy)
			return
		}
	}
	direct := append(strings.Split(proxy["no"], ","), "localhost", "127.0.0.1")
	for name, s := range t.Services {
		direct = append(direct, name, t.serviceNames[name], t.Name+"-"+name+"-1", s.ContainerName, s.Hostname)
		direct = append(direct, t.links[name]...)
		for _, network := range s.Networks {
			if network != nil {
				direct = append(direct, network.Aliases...)
			}
		}
	}
	slices.Sort(direct)
	proxy["no"] = strings.TrimPrefix(strings.Join(slices.Compact(direct), ","), ",")
	if (len(t.proxySetting)+len(proxy["no"]))*len(t.Services) > maxUploadExpansion {
		t.refuse(key{"services"}, "the project is too large for %s; unset it, and set the proxy's variables in the services that need them", EnvProxy)
		return
	}
	t.proxy = proxy
}

// addProxy sets the proxy's variables, except those that the service has in upper or lower case.
func (s *service) addProxy(variables types.Mapping) {
	for name, value := range s.t.proxy {
		_, lower := s.Environment[name+"_proxy"]
		_, upper := s.Environment[strings.ToUpper(name)+"_PROXY"]
		if value == "" || lower || upper {
			continue
		}
		for _, variable := range proxyVariables[name] {
			variables[variable] = value
		}
	}
}
