package workload

import (
	"context"
	"encoding/json"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/arch"
)

// GoRoot returns the root of the Go toolchain that the host uses in the checkout. It returns "" if
// there is none, if the guest has another architecture, or if the toolchain has symbolic links to
// other directories, as Debian's does. go(1) runs only for workloads that call GoRoot.
func (w Workspace) GoRoot() string {
	root := w.askGo("GOROOT")
	if root == "" || !arch.Of(w.Arch).Native() {
		return ""
	}
	for _, part := range []string{"bin/go", "pkg/tool", "src"} {
		if info, err := os.Lstat(filepath.Join(root, part)); err != nil || info.Mode()&os.ModeSymlink != 0 {
			return ""
		}
	}
	return root
}

// GoDownloads returns the directory of the host's module cache that has the downloaded archives,
// or "" if there is none. The rest of the cache has git remotes, which may contain credentials.
func (w Workspace) GoDownloads() string {
	dir := filepath.Join(w.askGo("GOMODCACHE"), "cache", "download")
	if _, err := os.Stat(dir); err != nil || !filepath.IsAbs(dir) {
		return ""
	}
	return dir
}

var goServer = regexp.MustCompile(`https?://[^,|\s]+`)

// GoEnv returns the host's settings for fetching modules, as the text of a guest's go/env file.
// Servers on the host's loopback get the address at which the guest finds them.
func (w Workspace) GoEnv() (text string) {
	names := []string{"GOPROXY", "GOPRIVATE", "GONOPROXY", "GONOSUMDB", "GOSUMDB", "GOINSECURE", "GOVCS"}
	var values map[string]string
	if json.Unmarshal([]byte(w.askGo("-json")), &values) != nil { // the host has no Go
		values = map[string]string{}
		for _, name := range names {
			values[name] = os.Getenv(name)
		}
	}
	for _, name := range names {
		value := values[name]
		derived := strings.HasPrefix(name, "GONO") && value == values["GOPRIVATE"]
		if value != "" && !derived && !strings.Contains(value, "\n") {
			text += name + "=" + value + "\n"
		}
	}
	return goServer.ReplaceAllStringFunc(text, func(server string) string {
		u, err := url.Parse(server)
		if err != nil || !onLoopback(u.Hostname()) {
			return server
		}
		u.Host = hostFromGuest + portSuffix(u.Port())
		return u.String()
	})
}

// askGo returns the output of `go env` in the checkout, or "" if it fails.
func (w Workspace) askGo(argument string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute) // go may download a newer toolchain
	defer cancel()
	cmd := exec.CommandContext(ctx, "go", "env", argument)
	cmd.Dir = w.Checkout
	out, err := cmd.Output()
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(string(out), "\n")
}
