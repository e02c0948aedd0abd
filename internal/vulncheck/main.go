// Command vulncheck judges the output of `govulncheck -format json`, which always exits with 0. It
// fails if the programs can reach vulnerable code.
//
// Some advisories name a whole module instead of its faulty functions, so govulncheck reports every
// call into it. [narrowed] says which packages of such a module lack the fault.
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

// dockerClient is the client's part of github.com/docker/docker, which also contains the daemon.
var dockerClient = []string{"github.com/docker/docker/api", "github.com/docker/docker/client", "github.com/docker/docker/pkg/stdcopy"}

// narrowed lists the package trees that an advisory does not concern. An entry stops applying
// when the advisory names packages itself, or when the module has a fixed version.
var narrowed = map[string][]string{
	"GO-2026-4883": dockerClient, // the daemon's validation of plugin privileges
	"GO-2026-4887": dockerClient, // the daemon's calls to authorization plugins
}

// message is one value of the stream; see golang.org/x/vuln/internal/govulncheck.
type message struct {
	Config *struct {
		ScanLevel string `json:"scan_level"`
	}
	OSV     *advisory
	Finding *finding
}

type advisory struct {
	ID, Summary string
	Affected    []struct {
		Specific struct{ Imports []json.RawMessage } `json:"ecosystem_specific"`
	}
}

type finding struct {
	OSV   string
	Fixed string `json:"fixed_version"`
	// Trace begins with the vulnerable code. It names a function only if that can be called.
	Trace []struct{ Module, Version, Package, Function string }
}

func main() {
	if err := judge(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "vulncheck:", err)
		os.Exit(1)
	}
}

// judge prints a line for each advisory whose code can be called.
func judge(stream io.Reader, out io.Writer) error {
	advisories, called, err := read(stream)
	if err != nil {
		return err
	}
	failed := 0
	for _, id := range slices.Sorted(maps.Keys(called)) {
		a := advisories[id]
		i := slices.IndexFunc(called[id], func(f finding) bool { return !a.spares(f) })
		if i < 0 {
			fmt.Fprintf(out, "not affected: %s is outside the packages of %s that ciao calls\n", id, called[id][0].Trace[0].Module)
			continue
		}
		failed++
		f := called[id][i]
		fmt.Fprintf(out, "AFFECTED: https://pkg.go.dev/vuln/%s: %s\n  calls %s.%s of %s %s; fixed in %s\n",
			id, a.Summary, f.Trace[0].Package, f.Trace[0].Function, f.Trace[0].Module, f.Trace[0].Version, cmp.Or(f.Fixed, "no version"))
	}
	if failed > 0 {
		return fmt.Errorf("the programs are affected by %d of the known vulnerabilities; update Go or the modules above", failed)
	}
	return nil
}

// read returns the advisories, and the findings of each that name a function.
func read(stream io.Reader) (advisories map[string]advisory, called map[string][]finding, err error) {
	advisories, called = map[string]advisory{}, map[string][]finding{}
	level := ""
	for decoder := json.NewDecoder(stream); ; {
		var m message
		switch err := decoder.Decode(&m); {
		case errors.Is(err, io.EOF) && (level != "symbol" || len(advisories) == 0):
			// A real database always has advisories for the standard library, if only fixed ones.
			return nil, nil, errors.New("govulncheck did not finish a scan of symbols, or its database is empty")
		case errors.Is(err, io.EOF):
			return advisories, called, nil
		case err != nil:
			return nil, nil, fmt.Errorf("read the output of govulncheck: %w", err)
		case m.Config != nil:
			level = m.Config.ScanLevel
		case m.OSV != nil:
			advisories[m.OSV.ID] = *m.OSV
		case m.Finding != nil && len(m.Finding.Trace) > 0 && m.Finding.Trace[0].Function != "":
			called[m.Finding.OSV] = append(called[m.Finding.OSV], *m.Finding)
		}
	}
}

// spares reports whether [narrowed] exempts the finding.
func (a advisory) spares(f finding) bool {
	for _, affected := range a.Affected {
		if len(affected.Specific.Imports) > 0 {
			return false
		}
	}
	return f.Fixed == "" && slices.ContainsFunc(narrowed[a.ID], func(tree string) bool {
		return strings.HasPrefix(f.Trace[0].Package+"/", tree+"/")
	})
}
