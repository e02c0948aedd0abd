package cli_test

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

const recipes = `workloads:
- name: rich
  kind: container
  description: "a: b # c\n\td "
  image: busybox
  entrypoint: []
  command: [exit, 007, after, 1h]
  environment: {UMASK: 022, RELEASE: 1.10, H: null, N: "", D: 2024-01-02, "true": "yes"}
  requirements: {vcpus: 0.25, memory_mib: 64, pids: 7, together: web}
  ports: [{port: 80, address: external-ip, published: 8080, protocol: udp}]
  volumes: [{size_mib: 5, target: /data, ephemeral: true}]
  stop_grace: 0s
  on_exit: restart
- name: app
  kind: process
  command: [sleep, 1h]
  user: "1000"
- name: machine
  kind: vm
  image: tiny
  cloud_init: "#cloud-config\nhostname: a\n"
  ssh_keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f Jürgen’s laptop]
instances:
- {name: front, workload: rich, count: 2, labels: {tier: 001, "null": ~x}}
- {name: back, workload: rich}
`

// TestPrintedWorkloadsCanBeCreatedAgain checks that the printed workloads and instances are valid
// input files.
func TestPrintedWorkloadsCanBeCreatedAgain(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	works(t, "create", "workload", file(t, strings.Replace(busybox, "name:", "visibility: public\nname:", 1)))
	works(t, "apply", "-f", file(t, recipes), "--wait")
	chosen := func(resource string) any {
		items := decode[list](t, works(t, "list", resource, "-o", "json")).Items
		for _, item := range items {
			for _, given := range []string{"id", "created", "changed", "workload_id", "addresses", "mac", "node", "subnet", "external_ips", "ports", "explanation", "generation"} {
				if resource == "instances" || given != "ports" {
					delete(item, given)
				}
			}
		}
		slices.SortFunc(items, func(a, b map[string]any) int { return strings.Compare(a["name"].(string), b["name"].(string)) })
		return items
	}
	workloads, instances := chosen("workloads"), chosen("instances")
	for _, form := range []string{"yaml", "json"} {
		var files []string
		for _, resource := range []string{"workloads", "instances"} {
			files = append(files, file(t, works(t, "list", resource, "-o", form)))
		}
		for name, result := range results(t, files...) {
			if result != "unchanged" {
				t.Errorf("%s: %s is %s", form, name, result)
			}
		}
		one := file(t, works(t, "show", "instance", "back", "-o", form))
		works(t, "delete", "instance", "--all", "--wait")
		works(t, "delete", "workload", "rich", "app", "machine")
		want := map[string]string{"busybox": "unchanged", "rich": "created", "app": "created", "machine": "created", "front-1": "created", "front-2": "created", "back": "created"}
		if got := results(t, append(files, "--wait")...); !maps.Equal(got, want) {
			t.Errorf("%s: after a deletion: %v", form, got)
		}
		if diff := cmp.Diff(workloads, chosen("workloads")); diff != "" {
			t.Errorf("%s: workloads (-before +again): %s", form, diff)
		}
		if diff := cmp.Diff(instances, chosen("instances")); diff != "" {
			t.Errorf("%s: instances (-before +again): %s", form, diff)
		}
		if got := results(t, one); got["back"] != "unchanged" {
			t.Errorf("%s: one instance: %v", form, got)
		}
	}
	refuses(t, 2, []string{"create", "workload", file(t, works(t, "show", "instance", "back", "-o", "yaml"))}, "instances are created by `ciao apply -f FILE`")
	public := file(t, "name: shared\nkind: container\nimage: busybox\nvisibility: public\n")
	refuses(t, 4, []string{"apply", "-f", public}, "the public workload shared is not there: an operator makes it with `ciao create workload`")
}

// FuzzShownText: whatever text a workload has, it is the same in the file that `ciao show workload
// -o yaml` prints.
func FuzzShownText(f *testing.F) {
	for _, text := range []string{
		"022", "1.10", "null", "~", "yes", "", " ", " a", "a ", "a: b", "a #b", "#a", "- a", "a\nb", "a\n", "\na", "a\n\n", "\t", "a\tb", "'", `"`, `\`, `\n`, "{}", "[a", "&a", "*a", "!a",
		"|", ">", "%a", "@a", "`a", "a\u2028b", "\u0085", "\u00a0", "\ufeff", "ü", "🦊", "=", "<<", "---", "...", "a\n---\nb", "2024-01-02", "0x1F", "1e3", "1_000", "12:30", ".inf",
		"?", "? a", ":", "a:", ",", "a,b", "  a\n b", "a\r\nb", "a\n \nb", "\x7f", "x\n  y\nz\n", "key: |\n  a\n",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		spec := cluster.WorkloadSpec{
			Kind: cluster.KindContainer, Image: "a", Description: text, Command: []string{text, "a", text}, Environment: map[string]string{"A": text, "B": "b"},
		}.WithDefaults()
		if spec.Validate() != nil {
			return
		}
		var shown bytes.Buffer
		if err := terminal.Show(&shown, terminal.Output{Format: "yaml"}, api.NewWorkload("a", cluster.Private, spec), nil); err != nil {
			t.Fatal(err)
		}
		again, err := config.ParseWorkload("shown", shown.Bytes())
		if err != nil {
			t.Fatalf("%q: %v in\n%s", text, err, shown.String())
		}
		if diff := cmp.Diff(spec, again.Spec, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%q (-written +read): %s\n%s", text, diff, shown.String())
		}
	})
}
