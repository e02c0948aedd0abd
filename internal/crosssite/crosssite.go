// Package crosssite detects requests that a page of another origin has made a browser send.
package crosssite

import "net/http"

var protection = http.NewCrossOriginProtection()

// Forged reports whether a request comes from another origin's page. Only following a link is
// allowed from anywhere. Clients that are not browsers do not state an origin, and pass.
func Forged(r *http.Request) bool {
	if r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Upgrade") == "" {
		return protection.Check(r) != nil
	}
	// The library lets every GET pass, but some of ours execute commands or open streams.
	change := *r
	change.Method = http.MethodPost
	return protection.Check(&change) != nil
}
