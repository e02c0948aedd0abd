package cluster

import (
	"fmt"
	"strings"
	"testing"
)

func TestSecretTargetsAreValidated(t *testing.T) {
	for target, want := range map[string]string{
		"/etc/ssl/key.pem":         "",
		"/run/secrets/a":           "",
		"/run/secrets/db/password": "",
		"/var/run/secrets/x":       "",
		"/data/key":                "",
		"key":                      "not the absolute path",
		"/run/secrets/../../key":   "not the absolute path",
		"/run/secrets":             "reserved",
		"/run":                     "reserved",
		"/proc/1/key":              "reserved",
		"/run/secrets/b":           "two files",
		"/var/run/secrets/b":       "two files",
		"/run/secrets/b/c":         "inside the other",
		"/etc/app.conf":            "two files",
		"/data":                    "collides with the secret",
		"/fixed/key":               "read-only volume",
		"/unlisted":                "add it to secrets",
		"/vm":                      "is for containers and processes",
	} {
		spec := WorkloadSpec{Kind: KindContainer, Volumes: []VolumeSpec{{Target: "/data"}, {Target: "/fixed", ReadOnly: true}}}
		spec.Secrets, spec.SecretTargets, spec.Files = []string{"a", "b"}, map[string]string{target: "a"}, []File{{Target: "/etc/app.conf"}}
		switch target {
		case "/unlisted":
			spec.SecretTargets[target] = "c"
		case "/vm":
			spec.Kind = KindVM
		}
		var problems Problems
		spec.validateFiles(&problems)
		if err := problems.Err(); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", target, err, want)
		}
	}
}
