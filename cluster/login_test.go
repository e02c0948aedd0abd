package cluster

import (
	"strings"
	"testing"
)

func TestRegistriesHaveOneSpelling(t *testing.T) {
	for text, want := range map[string]string{
		"https://index.docker.io/v1/": DockerHub,
		"registry-1.docker.io":        DockerHub,
		"GHCR.io/acme":                "ghcr.io",
		"http://localhost":            "localhost",
		"registry:5000":               "registry:5000",
		"[fd00::1]:5000":              "[fd00::1]:5000",
		"":                            "",
		"acme":                        "", // a user of Docker Hub
		"a b.io":                      "",
		"a_b.io":                      "",
		"ghcr.io:99999":               "",
		"ann:hunter2@ghcr.io":         "",
	} {
		got, err := ParseRegistry(text)
		if got != want || (err != nil) != (want == "") || err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q is %q, %v; want %q", text, got, err, want)
		}
		if image := want + "/team/app@sha256:" + strings.Repeat("0", 64); want != "" && RegistryOf(image) != want {
			t.Errorf("the registry of %s is %q", image, RegistryOf(image))
		}
	}
}
