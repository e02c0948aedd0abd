package image

import (
	"bufio"
	"bytes"
	"context"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// hostSources returns the host's apt sources for a Debian suite and its updates, as one-line
// entries. With an empty result mmdebstrap uses Debian's public mirrors.
func hostSources(suite string) []string {
	var all []string
	files, _ := filepath.Glob("/etc/apt/sources.list.d/*")
	for _, path := range append([]string{"/etc/apt/sources.list"}, files...) {
		b, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		switch filepath.Ext(path) {
		case ".list":
			all = append(all, listEntries(b, suite)...)
		case ".sources":
			all = append(all, stanzas(b, suite)...)
		}
	}
	if !slices.ContainsFunc(all, func(e string) bool { return strings.Contains(e, " "+suite+" ") }) {
		return nil // updates alone cannot bootstrap a system
	}
	return all
}

// wanted reports whether name is one of the suites of a Debian release.
func wanted(name, suite string) bool {
	return name == suite || name == suite+"-updates" || name == suite+"-security"
}

// listEntries picks entries of sources.list(5)'s one-line style.
func listEntries(b []byte, suite string) (entries []string) {
	for line := range strings.Lines(string(b)) {
		line, _, _ = strings.Cut(line, "#")
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), "deb ")
		if !ok {
			continue
		}
		if rest = strings.TrimSpace(rest); strings.HasPrefix(rest, "[") {
			_, rest, _ = strings.Cut(rest, "]")
		}
		f := strings.Fields(rest)
		if len(f) >= 3 && wanted(f[1], suite) && slices.Contains(f[2:], "main") {
			entries = append(entries, entryFor(f[0], f[1]))
		}
	}
	return entries
}

// stanzas picks entries of sources.list(5)'s deb822 style.
func stanzas(b []byte, suite string) (entries []string) {
	field := map[string]string{}
	flush := func() {
		enabled := !slices.Contains([]string{"no", "false"}, strings.ToLower(field["enabled"]))
		if enabled && slices.Contains(strings.Fields(field["types"]), "deb") && slices.Contains(strings.Fields(field["components"]), "main") {
			for _, uri := range strings.Fields(field["uris"]) {
				for _, name := range strings.Fields(field["suites"]) {
					if wanted(name, suite) {
						entries = append(entries, entryFor(uri, name))
					}
				}
			}
		}
		clear(field)
	}
	var last string
	lines := bufio.NewScanner(bytes.NewReader(b))
	for lines.Scan() {
		line := lines.Text()
		switch {
		case strings.HasPrefix(line, "#"):
		case strings.TrimSpace(line) == "":
			flush()
		case strings.HasPrefix(line, " ") || strings.HasPrefix(line, "\t"):
			field[last] += " " + strings.TrimSpace(line)
		default:
			name, value, _ := strings.Cut(line, ":")
			last = strings.ToLower(name)
			field[last] = strings.TrimSpace(value)
		}
	}
	flush()
	return entries
}

// entryFor omits signed-by: mmdebstrap finds Debian's archive keys itself, and a path on the host
// means nothing in the image.
func entryFor(uri, suite string) string {
	// With file:, apt leaves packages where they are, out of reach of dpkg in the chroot.
	if path, local := strings.CutPrefix(uri, "file:"); local {
		uri = "copy:" + path
	}
	return "deb " + uri + " " + suite + " main"
}

// guestSources translates the entries of hostSources into entries that work in a guest. A source
// that only the host can use is replaced by a mirror from its mirror list, or else by Debian's.
func guestSources(host []string) (entries []string) {
	for _, entry := range host {
		fields := strings.Fields(entry)
		uri, suite := fields[1], fields[2]
		candidates := []string{uri}
		if list, ok := strings.CutPrefix(uri, "mirror+file:"); ok {
			candidates = mirrors(list)
		}
		if i := slices.IndexFunc(candidates, reachable); i >= 0 {
			uri = candidates[i]
		} else if uri = "http://deb.debian.org/debian"; strings.HasSuffix(suite, "-security") {
			uri += "-security"
		}
		if entry = entryFor(uri, suite); !slices.Contains(entries, entry) {
			entries = append(entries, entry)
		}
	}
	return entries
}

// mirrors returns the URIs in a list for apt-transport-mirror(1).
func mirrors(path string) (uris []string) {
	b, _ := os.ReadFile(path) // an unreadable list has no mirrors
	for line := range strings.Lines(string(b)) {
		if fields := strings.Fields(line); len(fields) > 0 && !strings.HasPrefix(fields[0], "#") {
			uris = append(uris, fields[0])
		}
	}
	return uris
}

// reachable reports whether a guest's apt can use a URI without extra transports or the host's
// files and loopback addresses.
func reachable(uri string) bool {
	u, err := url.Parse(uri)
	if err != nil || !slices.Contains([]string{"http", "https", "mirror", "mirror+http", "mirror+https"}, u.Scheme) {
		return false
	}
	if addr, err := netip.ParseAddr(u.Hostname()); err == nil {
		return !addr.IsLoopback() && !addr.IsUnspecified()
	}
	return !strings.HasSuffix("."+strings.ToLower(u.Hostname()), ".localhost")
}

// sourcesHook returns the mmdebstrap hook that gives the image its guestSources, if they differ
// from the sources that it is built from.
func sourcesHook(host []string) []string {
	guest := guestSources(host)
	if slices.Equal(guest, host) {
		return nil
	}
	return []string{`--customize-hook=printf '%s\n' ` + quoted(strings.Join(guest, "\n")) + ` > "$1/etc/apt/sources.list"`}
}

// aptProxy returns the host's apt proxy as a variable for the build, unless the environment has
// one. It stays out of the image: guests get their own proxy settings.
func aptProxy(ctx context.Context) []string {
	if os.Getenv("http_proxy") != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, "apt-config", "shell", "proxy", "Acquire::http::Proxy").Output()
	if err != nil {
		return nil
	}
	value := strings.Trim(strings.TrimPrefix(strings.TrimSpace(string(out)), "proxy="), "'")
	if value == "" || value == "DIRECT" {
		return nil
	}
	return []string{"http_proxy=" + value}
}
