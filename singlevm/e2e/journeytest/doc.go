// Package journeytest follows a user who has only a browser through the web UI of a real cluster,
// in Chromium and in Firefox.
//
// Its tests have the build tag "browser"; `make test-all` runs them.
package journeytest
