//test:tier slow
package tofutest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/busybox"
	"github.com/ciaocloud/ciao/internal/require"
)

// start returns a project of an operator who acts for the tenant blue.
func start(t testing.TB, configuration string) (*Project, *apiservertest.API) {
	a := apiservertest.NewCluster(t)
	return startIn(t, a, configuration), a
}

func startIn(t testing.TB, a *apiservertest.API, configuration string) *Project {
	operator := a.Operator()
	p := New(t, client.EnvController+"="+a.Address, client.EnvCA+"="+a.CA(), client.EnvClientCert+"="+operator, client.EnvAdminCert+"="+operator, client.EnvTenant+"=blue")
	p.Write("versions.tf", "terraform {\nrequired_providers {\nciao = { source = \"ciao.localhost/ciaocloud/ciao\" }\n}\n}\n")
	p.Write("main.tf", configuration)
	p.Run(0, "tofu init")
	return p
}

// block returns a resource that has its label as its name. Semicolons separate its attributes.
func block(noun, name, attributes string) string {
	return fmt.Sprintf("resource \"ciao_%s\" %q {\nname = %[2]q\n%s\n}\n", noun, name, strings.ReplaceAll(attributes, "; ", "\n"))
}

func startAll(t *testing.T) *Project {
	all, err := os.ReadFile("testdata/all.tf")
	require.NoError(t, err)
	p, a := start(t, string(all))
	_, err = a.Client(a.Operator()).CreatePool(t.Context(), api.CreatePool{Name: "public", Addresses: []string{"198.51.100.1"}})
	require.NoError(t, err)
	p.Env = append(p.Env, "TF_VAR_secret=CANARY-1", client.EnvTenant+"=red")
	archive, err := busybox.Archive(t.Context())
	require.NoError(t, err)
	p.Write("image.tar", string(archive))
	return p
}

func TestCreateUpdateDestroy(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p := startAll(t)
	apply := func(texts ...string) {
		t.Helper()
		p.Write("output", p.Run(0, "export TF_LOG=trace TF_LOG_PATH=log; tofu plan -out plan; tofu apply plan", texts...))
		for _, name := range []string{"output", "log", "plan", "terraform.tfstate"} {
			if before, _, found := strings.Cut(p.Read(name), "CANARY"); found {
				t.Errorf("%s has a secret after %q", name, before[max(0, len(before)-200):])
			}
		}
		p.Settled()
	}
	apply("13 added", `"tar 1m30s false"`)

	p.Env = append(p.Env, "TF_VAR_secret=CANARY-2")
	p.Run(0, "truncate -s +512 image.tar")
	p.Edit("instances = 20, ", "", "size_mib = 8", "size_mib = 16", "90-90", "90-99", "old =", "new =", "48", "64", `"/data"`, `"/other"`,
		"stopped = false", "stopped = true", "replicas = 1", "replicas = 2", "target_id = ciao_instance", "target_id = ciao_service")
	apply("0 added, 10 changed, 0 destroyed")
	p.Run(0, "ciao show secret x -f 'version {{.version}}'", "version 2")

	p.Edit("target_id = ciao_service", "target_id = ciao_instance")
	p.Run(0, "tofu apply")
	p.Edit(`A = "1"`, `A = "2"`, "stopped = true", "stopped = false") // the new instance gets the volume and the external IP
	p.Apply("1 added, 1 changed, 1 destroyed")

	p.Run(0, "tofu destroy", "13 destroyed", "tenant red stays in the cluster", "repository x keeps its backups")
	if left := p.Run(0, "for noun in workloads images; do ciao list $noun -f '{{.name}}'; done"); left != "" {
		t.Errorf("destroy has left %s", left)
	}
	p.Run(1, "tofu plan", "CIAO_UNDELETE=true tofu apply")
	p.Write("main.tf", block("tenant", "red", "discard_data = true"))
	p.Run(0, "tofu import ciao_tenant.red red; tofu apply; tofu destroy; ! ciao show tenant red", "was deleted for good")
}

func TestImport(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p := startAll(t)
	p.Run(0, "tofu apply")
	ids := map[string]string{"ciao_tenant.x": "red", "ciao_domain.x": "red/bücher.localhost", "ciao_service.x": "red/web", "ciao_job.x": "nightly", "ciao_external_ip.x": "198.51.100.1"}
	for _, noun := range strings.Fields("volume secret repository ssh_key security_group image workload instance") {
		ids["ciao_"+noun+".x"] = "red/x"
	}
	const onlyImports = "13 imported, 0 added, 0 changed, 0 destroyed"
	p.Forget(ids)
	p.Apply(onlyImports)

	// An unknown value turns out to change nothing, and the state has other spellings.
	p.Write("later.tf", `resource "terraform_data" "later" { input = "" }`)
	p.Edit(`EMPTY = ""`, "EMPTY = terraform_data.later.output")
	p.Apply("1 added, 1 changed")

	p.Forget(ids)
	p.Run(0, "rm main.tf later.tf; tofu plan -generate-config-out=main.tf")
	p.Apply(onlyImports)
}

func TestOutsideChanges(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p := startAll(t)
	p.Run(0, "tofu apply")
	// Another copy of the state plays the outsider.
	p.Run(0, "mkdir saved; cp main.tf terraform.tfstate saved")
	p.Edit("instances = 20", "instances = 19", "backup = true", "backup = false", "90-90", "91", "old =", "new =", "last = 3", "last = 4",
		"stopped = false", "stopped = true", "program", "other", "60m", "5m", "target_id =", "#")
	p.Run(0, "TF_VAR_secret=other tofu apply; cp saved/* .")
	p.Apply("0 added, 9 changed, 0 destroyed")

	p.Edit("program", "other")
	p.Run(1, "tofu plan -out plan; ciao scale web 2; tofu apply plan", "service web will replace its instances", "somebody has changed its replicas since the plan")

	p.Run(0, "cp saved/main.tf .; ciao delete service web --wait")
	p.Apply("1 added")
	p.Run(0, "cp terraform.tfstate saved; tofu destroy; cp saved/* .")
	p.Apply("12 added", "volume x starts empty")
	p.Edit(`"red"`, `"pink"`) // the volume has the tenant's name
	p.Run(1, "tofu plan", "use its id")
}

// BenchmarkTofuPlan compares plans of 200 and 20 unchanged resources of five types.
func BenchmarkTofuPlan(b *testing.B) {
	var projects []*Project
	for _, size := range []int{20, 200} {
		var all strings.Builder
		for n := range size / 5 {
			name := fmt.Sprint("r", n)
			all.WriteString(block("volume", name, "size_mib = 1") + block("secret", name, `value_wo = "x"`) + block("security_group", name, "no_inbound = true") +
				block("job", "job-"+name, "workload = {"+small+"}") + block("service", name, "replicas = 0; workload = {"+small+"}"))
		}
		p, _ := start(b, all.String())
		p.Apply(fmt.Sprint(size, " added"))
		projects = append(projects, p)
	}
	var seconds [2][]float64
	for b.Loop() {
		for n, p := range projects {
			began := time.Now()
			p.Settled()
			seconds[n] = append(seconds[n], time.Since(began).Seconds())
		}
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	b.ReportMetric(median(seconds[0]), "s/20")
	b.ReportMetric(median(seconds[1]), "s/200")
	b.ReportMetric(median(seconds[1])/median(seconds[0]), "ratio")
}
