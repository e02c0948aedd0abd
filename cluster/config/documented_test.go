package config

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

type referenceRow struct{ value, meaning string }

// referenceRows returns the default and the meaning of each key in a section of a reference page.
func referenceRows(t *testing.T, name, heading string) map[string]referenceRow {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/" + name)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := make(map[string]referenceRow)
	for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)` \\| .+? \\| (.*?) \\| (.*) \\|$").FindAllStringSubmatch(section, -1) {
		rows[row[1]] = referenceRow{row[2], row[3]}
	}
	if len(rows) == 0 {
		t.Fatalf("%s has no keys under %q", name, heading)
	}
	return rows
}

// TestDocumentedClusterDefaults checks that each default that setDefaults fills in, and that the
// reference gives as a single value, is the same in both.
func TestDocumentedClusterDefaults(t *testing.T) {
	rows := referenceRows(t, "cluster-file.md", "Keys of the cluster file")
	c := Cluster{Storage: Storage{Ceph: Ceph{Pool: "rbd", User: "USER"}}, Edge: Edge{Address: "192.0.2.1"}}
	c.setDefaults()
	c.Storage.Ceph.Pool, c.Storage.Ceph.User, c.Edge.Address = "", "", "" // these are not defaults
	var check func(prefix string, section reflect.Value)
	check = func(prefix string, section reflect.Value) {
		for field, value := range section.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
			switch documented := rows[prefix+name].value; {
			case value.Kind() == reflect.Struct:
				check(prefix+name+".", value)
			case value.IsZero(), strings.Contains(documented, " "):
			case documented != "`"+strings.Replace(fmt.Sprint(value), "m0s", "m", 1)+"`":
				t.Errorf("the default of %s is %v, documented is %s", prefix+name, value, documented)
			}
		}
	}
	check("", reflect.ValueOf(c))
}

// TestDocumentedWorkloads checks the bounds and defaults that the reference gives for a workload.
func TestDocumentedWorkloads(t *testing.T) {
	rows := referenceRows(t, "workload-file.md", "Workload keys")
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
		if len(test.good) < 40 && regexp.MustCompile(`^[0-9.]+m?$`).MatchString(test.good) && !strings.Contains(row.meaning, test.good) {
			t.Errorf("the row of %s does not name the bound %s: %s", test.key, test.good, row.meaning)
		}
		if _, err := ParseWorkload("good", fmt.Appendf(nil, test.document, test.good)); err != nil {
			t.Errorf("%s: %.40s is refused: %v", test.key, test.good, err)
		}
		if _, err := ParseWorkload("bad", fmt.Appendf(nil, test.document, test.bad)); err == nil {
			t.Errorf("%s: %.40s is taken", test.key, test.bad)
		}
	}
	defaults, err := ParseWorkload("defaults", []byte(head))
	if err != nil {
		t.Fatal(err)
	}
	spec := defaults.Spec
	for key, value := range map[string]any{
		"visibility": defaults.Visibility, "pull": spec.Pull, "requirements.vcpus": spec.Requirements.VCPUs, "requirements.memory_mib": spec.Requirements.MemoryMiB,
		"requirements.pids": spec.Requirements.Pids, "privileged": spec.Privileged, "restart": spec.Restart, "on_exit": spec.OnExit, "new_privileges": spec.NewPrivileges, "stop_grace": spec.StopGrace,
	} {
		if documented := rows[key].value; documented != "`"+fmt.Sprint(value)+"`" {
			t.Errorf("the default of %s is %v, documented is %s", key, value, documented)
		}
	}
}

// TestExampleOfFiles reads the example in the section "YAML files" of docs/use/workloads.md.
func TestExampleOfFiles(t *testing.T) {
	page, err := os.ReadFile("../../docs/use/workloads.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## YAML files\n")
	_, example, _ := strings.Cut(section, "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	w, err := ParseWorkload("docs/use/workloads.md", []byte(example))
	if diff := cmp.Diff(map[string]string{"LANG": "C.UTF-8", "UMASK": "022", "RELEASE": "1.10"}, w.Spec.Environment); diff != "" || err != nil {
		t.Errorf("(-want +got): %s%v", diff, err)
	}
}
