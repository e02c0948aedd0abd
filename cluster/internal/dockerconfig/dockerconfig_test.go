package dockerconfig

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestDockerCredentials(t *testing.T) {
	directory := t.TempDir()
	t.Setenv("DOCKER_CONFIG", directory)
	t.Setenv("PATH", directory)
	require.NoError(t, os.WriteFile(filepath.Join(directory, "docker-credential-test"), []byte(`#!/bin/sh
read -r server
case $1,$server in
get,https://index.docker.io/v1/) echo '{"Username": "ann", "Secret": "hub"}' ;;
get,https://url.test) echo '{"Username": "<token>", "Secret": "refresh"}' ;;
get,locked.test) echo the keychain is locked; exit 1 ;;
*) echo credentials not found in native keychain; exit 1 ;;
esac
`), 0o755))
	const pair = `{"auth": "YW5uOmE6Yg=="}` // ann:a:b
	for _, test := range []struct{ registry, config, want string }{
		{"docker.io", `{"auths": {"https://index.docker.io/v1/": ` + pair + `}}`, "{ann a:b }"},
		{"docker.io", `{"auths": {"https://index.docker.io/v1/access-token": ` + pair + `}}`, "no credentials"},
		{"r.test:5000", "\ufeff" + `{"auths": {"http://r.test:5000/v2/": ` + pair + `}}`, "{ann a:b }"},
		{"r.test", `{"auths": {"r.test:5000": ` + pair + `}}`, "no credentials"},
		{"r.test", `{"auths": {"r.test": {"auth": "MDA6", "identitytoken": "refresh"}}}`, "{00  refresh}"},
		{"docker.io", `{"credsStore": "test"}`, "{ann hub }"},
		{"docker.io", `{"credsStore": "missing", "credHelpers": {"https://index.docker.io/v1/": "test"}}`, "{ann hub }"},
		{"url.test", `{"credsStore": "test", "auths": {"https://url.test": {}}}`, "{  refresh}"},
		{"r.test", `{"credsStore": "test"}`, "no credentials"},
		{"locked.test", `{"credsStore": "test"}`, "the keychain is locked"},
		{"r.test", `{"credsStore": "missing"}`, `"docker-credential-missing" failed`},
		{"r.test", `{"auths": `, "not a valid configuration"},
	} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, "config.json"), []byte(test.config), 0o600))
		if got := fmt.Sprint(Credentials(t.Context(), test.registry, func(string) {})); !strings.Contains(got, test.want) {
			t.Errorf("%s in %s: %s, want %s", test.registry, test.config, got, test.want)
		}
	}
}
