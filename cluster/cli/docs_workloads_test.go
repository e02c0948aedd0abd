package cli

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
)

// TestDocumentedWorkloads checks that docs/use/workloads.md has every key with its default and its
// limits.
func TestDocumentedWorkloads(t *testing.T) {
	page, err := os.ReadFile("../../docs/use/workloads.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := make(map[string]string)
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z0-9_.]+)` \\| (.*) \\|$").FindAllStringSubmatch(string(page), -1) {
		rows[row[1]] = row[2]
	}
	const head = "name: x\nkind: container\nimage: a\n"
	const machine = "name: x\nkind: vm\nimage: a\nrequirements: {memory_mib: 256}\n"
	for _, test := range []struct {
		key, document string // %s is the value
		good, bad     string
	}{
		{"name", "name: %s\nkind: container\nimage: a\n", strings.Repeat("a", 63), strings.Repeat("a", 64)},
		{"visibility", head + "visibility: %s\n", "public", "secret"},
		{"kind", "name: x\nimage: a\nkind: %s\n", "container", "boat"},
		{"description", head + "description: %s\n", "text", "[]"},
		{"image", "name: x\nkind: container\nimage: %s\n", "registry.example/team/app@sha256:00", "..."},
		{"pull", head + "pull: %s\n", "never", "always"},
		{"command", head + "command: [%s]\n", strings.Repeat("a,", 256), strings.Repeat("a,", 257)},
		{"environment", head + "environment: {A: %s}\n", strings.Repeat("a", 65535), strings.Repeat("a", 65536)},
		{"requirements.vcpus", head + "requirements: {vcpus: %s}\n", "0.01", "0.009"},
		{"requirements.vcpus", head + "requirements: {vcpus: %s}\n", "4096", "4096.001"},
		{"requirements.memory_mib", head + "requirements: {memory_mib: %s}\n", "6", "5"},
		{"requirements.memory_mib", head + "requirements: {memory_mib: %s}\n", "16777216", "16777217"},
		{"requirements.pids", head + "requirements: {pids: %s}\n", "1", "-1"},
		{"requirements.pids", head + "requirements: {pids: %s}\n", "1048576", "1048577"},
		{"requirements.node", head + "requirements: {node: %s}\n", "33333333-3333-4333-8333-333333333333", "n"},
		{"requirements.hostname", head + "requirements: {hostname: %s}\n", strings.Repeat("n", 253), strings.Repeat("n", 254)},
		{"requirements.labels", head + "requirements: {labels: {zone: %s}}\n", strings.Repeat("a", 255), strings.Repeat("a", 256)},
		{"requirements.together", head + "requirements: {together: %s}\n", strings.Repeat("a", 63), strings.Repeat("a", 64)},
		{"requirements.spread", head + "requirements: {spread: %s}\n", strings.Repeat("a", 63), strings.Repeat("a", 64)},
		{"cloud_init", machine + "cloud_init: %q\n", "#cloud-config\n" + strings.Repeat("#", 65536-14), strings.Repeat("#", 65537)},
		{"ssh_keys", machine + "ssh_keys: [%s]\n", "ssh-ed25519 AAAA me", "me"},
		{"firmware", machine + "firmware: %s\n", "uefi", "open"},
		{"privileged", head + "privileged: %s\n", "true", "perhaps"},
		{"restart", head + "restart: %s\n", "on-node", "always"},
		{"on_exit", head + "on_exit: %s\n", "restart-on-failure", "always"},
		{"entrypoint", head + "entrypoint: [%s]\n", strings.Repeat("a,", 256), strings.Repeat("a,", 257)},
		{"new_privileges", head + "new_privileges: %s\n", "true", "perhaps"},
		{"init", head + "init: %s\n", "true", "perhaps"},
		{"stop_signal", head + "stop_signal: %s\n", "SIGINT", "gently"},
		{"ipv4_only", head + "ipv4_only: %s\n", "true", "perhaps"},
		{"stop_grace", head + "stop_grace: %s\n", "10m", "10m1s"},
		{"backup", head + "backup: %s\n", "false", "perhaps"},
		{"snapshot.before", head + "snapshot: {before: [%s]}\n", "sync", `""`},
		{"snapshot.max_pause", head + "snapshot: {max_pause: %s}\n", "1h", "1h1s"},
		{"snapshot.pause", machine + "snapshot: {pause: %s}\n", "true", "false"},
		{"snapshot.guest_agent", head + "snapshot: {guest_agent: %s}\n", "false", "true"},
	} {
		row, documented := rows[test.key]
		if !documented {
			t.Errorf("%s has no row", test.key)
		}
		if len(test.good) < 40 && regexp.MustCompile(`^[0-9.]+m?$`).MatchString(test.good) && !strings.Contains(row, test.good) {
			t.Errorf("the row of %s does not name the bound %s: %s", test.key, test.good, row)
		}
		if _, err := config.ParseWorkload("good", fmt.Appendf(nil, test.document, test.good)); err != nil {
			t.Errorf("%s: %.40s is refused: %v", test.key, test.good, err)
		}
		if _, err := config.ParseWorkload("bad", fmt.Appendf(nil, test.document, test.bad)); err == nil {
			t.Errorf("%s: %.40s is taken", test.key, test.bad)
		}
	}
	for _, key := range slices.Concat(keys[api.CreateWorkload](""), keys[api.Requirements]("requirements.")) {
		if _, documented := rows[key]; !documented && key != "requirements" {
			t.Errorf("%s has no row", key)
		}
	}
	for row, names := range map[string][]string{"ports": keys[cluster.PortSpec](""), "volumes": keys[cluster.VolumeSpec]("")} {
		for _, name := range names {
			// last is how `ciao show workload` writes a range
			if name != "last" && !strings.Contains(rows[row], "`"+name+"`") {
				t.Errorf("the row of %s does not name %s", row, name)
			}
		}
	}
	defaults, err := config.ParseWorkload("defaults", []byte(head))
	if err != nil {
		t.Fatal(err)
	}
	spec := defaults.Spec
	for key, value := range map[string]any{
		"visibility": defaults.Visibility, "pull": spec.Pull, "requirements.vcpus": spec.Requirements.VCPUs, "requirements.memory_mib": spec.Requirements.MemoryMiB,
		"requirements.pids": spec.Requirements.Pids, "privileged": spec.Privileged, "restart": spec.Restart, "on_exit": spec.OnExit, "new_privileges": spec.NewPrivileges, "stop_grace": spec.StopGrace,
	} {
		if before, _, _ := strings.Cut(rows[key], " | "); strings.Trim(before, "`") != fmt.Sprint(value) {
			t.Errorf("the default of %s is %v, documented is %s", key, value, before)
		}
	}
}

// keys are the names of a type's fields in documents.
func keys[T any](prefix string) []string {
	var names []string
	for _, field := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); !field.Anonymous {
			names = append(names, prefix+name)
		}
	}
	return names
}
