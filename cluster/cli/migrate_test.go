package cli_test

import (
	"strings"
	"testing"
	"time"
)

const migrate = "../../examples/migrate/"

// TestForeignFiles checks that a printed translation means the same as its original, and that each
// file names its command.
func TestForeignFiles(t *testing.T) {
	parallel(t)
	nobody(t)
	printed := map[string]string{}
	for name, format := range map[string]string{"site.yaml": "Intel's ciao", "specs.json": "valsov/orchestrator"} {
		s := ciao(t, "apply", "-f", migrate+name, "--dry-run", "-o", "yaml")
		if s.code != 0 || !strings.Contains(s.err, format) {
			t.Fatalf("%s: %+v", name, s)
		}
		printed[name] = s.out
	}
	if got := works(t, "create", "workload", migrate+"site.yaml", "--dry-run"); got != printed["site.yaml"] {
		t.Errorf("create workload prints %s", got)
	}
	refuses(t, 2, []string{"create", "workload", migrate + "specs.json"}, "`ciao apply -f FILE`")
	refuses(t, 2, []string{"apply", "-f", migrate + "request.yml"}, "`ciao edge run FILE`")

	start(t)
	works(t, "create", "workload", migrate+"site.yaml")
	works(t, "apply", "-f", migrate+"specs.json")
	got := works(t, "apply", file(t, printed["site.yaml"]), file(t, printed["specs.json"]))
	if strings.Count(got, "unchanged") != 3 {
		t.Errorf("the printed files differ from the originals: %s", got)
	}
}

// TestIntelWords types the commands of Intel's ciao that differ from ours.
func TestIntelWords(t *testing.T) {
	parallel(t)
	start(t)
	const id = "11111111-2222-4333-8444-555555555555"
	const volume = "{{.Name}} {{.size_mib}}"
	for _, step := range []struct{ typed, template, want string }{
		{"create volume --name one", volume, "one 1024"},
		{"create volume --name two --size 2", volume, "two 2048"},
		{"create volume --name copy --source two --source-type volume", volume, "copy 2048"},
		{"create instance busybox --instances 2 --name a --label monday", "{{.Status}} {{.labels.trace}}", "pending monday\npending monday"},
		{"list traces", "{{.Label}} {{.Instances}}", "monday 2"},
		{"stop instance a-1 --wait --timeout 30s", "{{.Name}}", "a-1"},
		{"attach volume one a-1 --mountpoint /mnt --mode ro", "{{.target}} {{.ReadOnly}}", "/mnt true"},
		{"attach volume two a-1 --mountpoint /srv --mode rw", "{{.ReadOnly}}", "false"},
		{"update quota blue tenant-storage-quota 20", `{{if eq .Name "disk_mib"}}{{.Value}}{{end}}`, "20480"},
		{"update quota blue tenant-vcpu-quota 7", `{{if eq .Name "vcpus"}}{{.Value}}{{end}}`, "7"},
		{"create tenant " + id + " --name acme", "{{.ID}} {{.Name}}", id + " acme"},
		{"list events acme --admin", `{{range .}}{{if ne .Tenant "` + id + `"}}{{.Message}}{{end}}{{end}}`, ""},
	} {
		if got := strings.TrimSpace(works(t, append(strings.Fields(step.typed), "-f", step.template)...)); got != step.want {
			t.Errorf("ciao %s: got %q, want %q", step.typed, got, step.want)
		}
	}
	for typed, says := range map[string]string{
		"attach volume copy a-1 --mode r":               "rw or ro",
		"attach volume copy a-1 --mode rw --read-only":  "contradicts",
		"create volume x --name y":                      "once",
		"create volume --size 20":                       "20GiB",
		"create volume --source-type volume":            "needs --source",
		"create volume --source one --source-type disk": "image or volume",
		"create volume --description x":                 "no description",
		"create image x a.raw --file b.raw":             "once",
		"create image x a.raw --id " + id:               "the image's name",
		"create instance --workload busybox":            "as the argument",
		"create tenant acme --name other":               "UUID --name NAME",
		"update quota blue tenant-volume-size-limit 5":  "disk_mib",
	} {
		refuses(t, 2, strings.Fields(typed), says)
	}
	refuses(t, 3, []string{"create", "image", "x", "nowhere.raw"}, "nowhere.raw")
	refuses(t, 4, []string{"show", "trace", "monday"}, "is active")
	refuses(t, 3, []string{"show", "trace", "tuesday"}, "ciao list traces")
}

func TestTraceOfABatch(t *testing.T) {
	parallel(t)
	startCluster(t)
	works(t, "create", "instance", "idle", "--instances", "2", "--label", "monday", "--wait")
	// Nodes report traces a little later.
	for deadline := time.Now().Add(30 * time.Second); ; {
		s := ciao(t, "show", "trace", "monday", "-f", "{{.NumInstances}} {{.Measured}} {{gt .TotalElapsed.Float64 0.0}}")
		if s.out == "2 2 true\n" {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the batch is not measured: %+v", s)
		}
	}
}
