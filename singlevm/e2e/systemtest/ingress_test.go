package systemtest

import "strings"

// route serves the service hello through the ingress and puts it into a security group.
func (h *host) route() {
	h.t.Helper()
	h.try("the project reaches the service", h.eventually(fromProject("timeout 20 wget -qO- http://$to")))
	h.try("enable the ingress", h.eventually(`sudo ciao update ingress --node "$(sudo ciao list nodes -f '{{.id}}')"`))
	h.try("add a route and a security group", "sudo ciao --admin create domain localhost --tenant blue && "+as("blue")+"apply -f routed.yaml --wait")
}

// restartLauncher restarts and kills the launcher, in whose unit the proxy runs.
func (h *host) restartLauncher() {
	h.t.Helper()
	proxy, _ := h.try("the only proxy runs the new program", h.eventually(
		`pid=$(pgrep -x ciao-ingress); echo "$pid"; sudo test "/proc/$pid/exe" -ef /usr/bin/ciao`))
	for _, verb := range []string{"restart", "kill --signal=KILL --kill-whom=main"} {
		h.try("the route is served during systemctl "+verb, "sudo systemctl "+verb+" ciao-launcher && "+routeServes("hello.localhost", "hello"))
		h.try("the new launcher shares the listeners with the same proxy", h.eventually(
			`sudo ss -Hltnp 'sport = 80' | grep "pid=$(systemctl show --value -p MainPID ciao-launcher)," && `+
				"pgrep -x ciao-ingress | xargs | grep -x '"+strings.TrimSpace(proxy)+"'"))
	}
}

// verifyRoute checks the route and the security group of routed.yaml.
func (h *host) verifyRoute(when string) {
	h.t.Helper()
	h.try("the route is served "+when, h.eventually(routeServes("hello.localhost", "hello")))
	h.try("the security group admits pings and refuses TCP "+when, h.eventually(fromProject("ping -c 1 -W 20 $to && ! timeout 20 wget -qO- http://$to")))
}

// routeServes succeeds if a host answers with want. curl itself resolves names below localhost.
func routeServes(host, want string) string {
	return "curl -fsS -m 60 http://" + host + " | grep ^" + want
}

// fromProject runs a script in the project's container web, with an address of hello in $to.
func fromProject(script string) string {
	return "to=$(" + as("blue") + "show instance hello-1 -f '{{index .addresses 0}}') && " + compose("", `exec -T web sh -c "`+script+`"`)
}
