//go:build browser

package browsertest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/google/renameio/v2"

	"github.com/ciaocloud/ciao/internal/require"
)

// The release of axe-core. To update it, see `npm view axe-core version dist.integrity`.
const (
	axeArchive   = "axe-core-4.14.1.tgz"
	axeIntegrity = "sha512-FHfa+lmNjQZfJz1q8wKqIDwC6DExcHt/pkjNQb09a3NPjCKg2rhu5qb2S4r76ASyFNNtuFooJpZe37OgudVGtQ=="
)

// Axe returns the page's violations of accessibility rules. Without rule IDs, it checks axe-core's
// default rules: WCAG levels A and AA, and best practices.
func (tab *Tab) Axe(rules ...string) []string {
	tab.t.Helper()
	source, err := axeSource()
	if err != nil {
		require.Lack(tab.t, "browser", "cannot get axe-core: "+err.Error())
	}
	if !Eval[bool](tab, "'axe' in window") {
		tab.Exec(source) // DevTools is exempt from the content security policy
	}
	only := "undefined"
	if len(rules) > 0 {
		only = quote(strings.Join(rules, " ")) + ".split(' ')"
	}
	return Eval[[]string](tab, `axe.run(document, {runOnly: `+only+`, resultTypes: ['violations'], preload: false}).then(result =>
		result.violations.map(v => v.id + ': ' + v.nodes[0].html.slice(0, 200) + ' (1 of ' + v.nodes.length + '): '
			+ v.nodes[0].failureSummary.replace(/\s+/g, ' ')))`)
}

// axeSource returns axe-core's script. It downloads the package once, into the user's cache.
var axeSource = sync.OnceValues(func() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	file := filepath.Join(cache, "ciao-tests", axeArchive)
	archive, err := os.ReadFile(file)
	if err != nil || integrity(archive) != axeIntegrity {
		if archive, err = downloadAxe(); err != nil {
			return "", err
		}
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return "", err
		}
		if err := renameio.WriteFile(file, archive, 0o644); err != nil {
			return "", err
		}
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return "", err
	}
	for files := tar.NewReader(unpacked); ; {
		header, err := files.Next()
		if err != nil {
			return "", fmt.Errorf("find axe.min.js in %s: %w", file, err)
		}
		if header.Name == "package/axe.min.js" {
			source, err := io.ReadAll(files)
			return string(source), err
		}
	}
})

func downloadAxe() ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	address := strings.TrimSuffix(npmRegistry(ctx), "/") + "/axe-core/-/" + axeArchive
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", request.URL.Redacted(), response.Status)
	}
	archive, err := io.ReadAll(io.LimitReader(response.Body, 16<<20))
	if err != nil {
		return nil, err
	}
	if got := integrity(archive); got != axeIntegrity {
		return nil, fmt.Errorf("%s has the checksum %s, want %s", request.URL.Redacted(), got, axeIntegrity)
	}
	return archive, nil
}

// npmRegistry returns the registry that npm uses, or would use if it were installed.
func npmRegistry(ctx context.Context) string {
	for _, name := range []string{"npm_config_registry", "NPM_CONFIG_REGISTRY"} {
		if registry := os.Getenv(name); registry != "" {
			return registry
		}
	}
	if out, err := exec.CommandContext(ctx, "npm", "config", "get", "registry").Output(); err == nil {
		return strings.TrimSpace(string(out))
	}
	return "https://registry.npmjs.org"
}

func integrity(data []byte) string {
	sum := sha512.Sum512(data)
	return "sha512-" + base64.StdEncoding.EncodeToString(sum[:])
}
