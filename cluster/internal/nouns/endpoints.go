package nouns

import (
	"fmt"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Endpoints lists the URLs of a service's routes, and then its published ports.
func Endpoints(routes []cluster.Route, ports []api.PublishedPort) string {
	return strings.Trim(URLs(routes)+", "+PublishedPorts(ports), ", ")
}

// RouteStatus says in one line whether a route's URL answers, and what is wrong with it.
func RouteStatus(r api.Route) string {
	text := r.URL + " is serving " + routeTarget(r)
	switch {
	case r.State != cluster.RouteServing:
		text = r.URL + " is " + string(r.State)
	case r.Redirect != "":
		text = r.URL + " redirects to " + r.Redirect
	}
	return strings.TrimSuffix(text+": "+r.Reason, ": ")
}

// RequestLine is a request as a line of a log.
func RequestLine(r cluster.RequestRecord) string {
	line := fmt.Sprintf("%s %s %s %s%s %d %dB %s", r.Time.Format("2006-01-02T15:04:05.000Z07:00"), r.Client, r.Method, r.Host, r.Path,
		r.Status, r.Bytes, time.Duration(r.Duration).Round(100*time.Microsecond))
	return terminal.Printable(strings.Join(strings.Fields(line+" "+r.Instance+" "+r.Error), " "))
}
