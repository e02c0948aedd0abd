// Package version names the version of a build, so that later builds sort after earlier ones under
// the rules of Semantic Versioning, dpkg and RPM:
//
//	0.6.0-dev                          a source tree without any history
//	0.6.0-dev.20270104121500+1a2b3c4d  a commit of that time (UTC), before release 0.6.0
//	0.6.0                              the commit with the tag v0.6.0
//
// The script "print" in this directory computes the same for the Makefile.
package version

import (
	"runtime/debug"
	"strings"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
)

// next is the release that this source leads to. Raise it in the first commit after a release.
const next = "0.7.0"

// Of returns the version that the program was linked with, or else the one that follows from what
// `go build` or `go install` recorded.
func Of(linked string) string {
	if linked != "" {
		return linked
	}
	var recorded string
	if info, ok := debug.ReadBuildInfo(); ok {
		recorded = info.Main.Version
	}
	return fromModule(recorded)
}

// fromModule converts a module version: a tag, a pseudo-version, or "(devel)".
func fromModule(recorded string) string {
	recorded, dirty := strings.CutSuffix(recorded, "+dirty")
	if !semver.IsValid(recorded) {
		return next + "-dev"
	}
	if !module.IsPseudoVersion(recorded) {
		if dirty {
			return recorded[1:] + "+dirty"
		}
		return recorded[1:]
	}
	// Go derives a pseudo-version's number from the last tag, which a clone may lack.
	committed, _ := module.PseudoVersionTime(recorded)
	commit, _ := module.PseudoVersionRev(recorded)
	version := next + "-dev." + committed.Format(module.PseudoVersionTimestampFormat) + "+" + commit[:min(8, len(commit))]
	if dirty {
		return version + ".dirty"
	}
	return version
}
