package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
)

func typed(line string) []string { return strings.Fields(line) }

func shows(t *testing.T, want, format, line string) {
	t.Helper()
	if got := strings.Join(strings.Fields(works(t, append(typed(line), "-f", format)...)), " "); got != want {
		t.Fatalf("ciao %s: %q, want %q", line, got, want)
	}
}

func setQuota(a *apiservertest.API, set func(*cluster.Quota)) {
	a.Change(func(tx store.Tx) error {
		for tenant := range state.Tenants.All(tx) {
			set(&tenant.Quota)
			if err := state.Tenants.Put(tx, tenant); err != nil {
				return err
			}
		}
		return nil
	})
}

func usedQuota(t *testing.T, name string) string {
	return strings.TrimSpace(works(t, "list", "quotas", "-f", `{{if eq .Name "`+name+`"}}{{.Used}}{{end}}`))
}

func TestUpdateLabels(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	apply := []string{"apply", "--wait", "-f", file(t, `
workloads: [{name: db, kind: container, image: db}]
instances: [{name: db, workload: db, labels: {draft: ""}}]
services: [{name: web, workload: db, update: {stable: 0s}}]`)}
	works(t, apply...)
	shows(t, "1 a,b 1", "{{len .labels}} {{.labels.tier}} {{.generation}}", "update instance db --label tier=a,b --remove-label draft")
	refuses(t, 4, apply, "instance db has other labels", "`ciao update instance db`")
	refuses(t, 2, typed("update instance db --remove-label tier=a"), "without a value")
	refuses(t, 2, typed("update instance db --label a=b --vcpus 2"), "two commands")
	refuses(t, 4, typed("update instance web-1 --label a=b"), "service web", "manifest")
}

func TestUpdateInstance(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	works(t, "apply", "--wait", "-f", file(t, `
workloads: [{name: db, kind: container, image: db, requirements: {memory_mib: 200}}]
instances: [{name: db, workload: db}]
services: [{name: web, workload: db, update: {stable: 0s}}]`))
	const size = "{{.VCPUs}} {{.MemoryMiB}} {{.DiskMiB}} {{.Generation}}"
	shows(t, "0.5 400 10 1", size, "update instance db --vcpus 0.5 --memory-mib 400 --disk-mib 10")
	refuses(t, 4, typed("update instance db --vcpus 2 --memory-mib 20"), "was not resized: it uses 40 MiB", "stop it first")
	refuses(t, 2, typed("update instance db"), "--vcpus")
	refuses(t, 2, typed("update instance db --memory-mib 4GiB"), "number of MiB")
	refuses(t, 2, typed("update instance db --memory-mib 1"), "memory_mib", "from 6")
	refuses(t, 4, typed("update instance web-1 --vcpus 2"), "service web", "manifest")
	if said := ciao(t, typed("update instance db --memory-mib 16000000")...); !strings.Contains(said.err, "its node has room for at most") {
		t.Errorf("more than the node has: %+v", said)
	}
	setQuota(a, func(q *cluster.Quota) { q.MemoryMiB, q.InstanceVCPUs = 650, 1 })
	for flags, quota := range map[string]string{"--memory-mib 500": "quota memory_mib", "--vcpus 2": "quota instance_vcpus"} {
		if said := ciao(t, typed("update instance db "+flags)...); said.code == 0 || !strings.Contains(said.err, quota) {
			t.Errorf("%s: %+v", flags, said)
		}
	}
	shows(t, "0.5 400 10 1", size, "show instance db")
	works(t, typed("stop instance db --wait")...)
	shows(t, "0.5 20 10 1", size, "update instance db --memory-mib 20 --restart")
	if used := usedQuota(t, api.QuotaMemoryMiB); used != "220" {
		t.Errorf("%s MiB are in use", used)
	}
	if events := works(t, "list", "events"); !strings.Contains(events, "db was resized to 0.5 vCPUs, 400 MiB") || !strings.Contains(events, "db was not resized") {
		t.Errorf("events:\n%s", events)
	}
}

func TestUpdateVMAndItsVolume(t *testing.T) {
	parallel(t)
	require.Command(t, "qemu-img")
	a := apiservertest.NewCluster(t)
	become(t, a)
	works(t, "apply", "--wait", "-f", file(t, `name: shop
volumes: [{name: boot, size_mib: 8}]
workloads: [{name: vm, kind: vm, requirements: {memory_mib: 256}, volumes: [{volume: boot}]}]
instances: [{name: vm, workload: vm}]`))
	const size = "{{.MemoryMiB}} {{with .Resize}}{{.MemoryMiB}}{{end}} {{.Generation}}"
	shows(t, "128 256 1", size, "update instance vm --memory-mib 128")
	if used := usedQuota(t, api.QuotaMemoryMiB); used != "256" {
		t.Errorf("%s MiB are in use while it runs with 256", used)
	}
	works(t, typed("update instance vm --memory-mib 128 --restart")...)
	a.Until("the old size is released", func() bool { return usedQuota(t, api.QuotaMemoryMiB) == "128" })
	shows(t, "128 2", size, "show instance vm")
	refuses(t, 2, typed("update instance vm --disk-mib 100"), "ciao update volume")

	const volume = "{{.SizeMiB}} {{or .Growing false}} {{or .NoBackup false}} {{.Project}}"
	shows(t, "16 false false shop", volume, "update volume boot --size 16MiB")
	shows(t, "16 false true shop", volume, "update volume boot --backup=false")
	refuses(t, 2, typed("update volume boot --size 8MiB --backup"), "cannot shrink")
	refuses(t, 2, typed("update volume boot"), "--size")
	shows(t, "16 false true shop", volume, "show volume boot")
	shows(t, "true", "{{or .NoBackup false}}", "create volume cache --size 1MiB --backup=false")
}

func TestApplyGrowsVolumes(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	manifest := func(data string, own int) string {
		return file(t, fmt.Sprintf(`name: shop
volumes: [{name: data, %s}]
workloads: [{name: db, kind: container, image: db, volumes: [{volume: data, target: /a}, {size_mib: %d, target: /b}]}]
services: [{name: db, workload: db, update: {stable: 0s}}]`, data, own))
	}
	const volume = "{{.SizeMiB}},{{or .NoBackup false}}"
	works(t, "apply", "--wait", "-f", manifest("size_mib: 8, backup: false", 1))
	if got := changes(t, "--dry-run", "-f", manifest("size_mib: 9", 1)); fmt.Sprint(got) != "[volume data outdated size_mib, backup]" {
		t.Errorf("the dry run says %q", got)
	}
	shows(t, "8,true 1,false", volume, "list volumes")
	works(t, "apply", "--wait", "-f", manifest("size_mib: 9", 2))
	shows(t, "9,false 2,false", volume, "list volumes")
	shows(t, "1", "{{.Generation}}", "show instance db-1")
	setQuota(a, func(q *cluster.Quota) { q.DiskMiB = 12 })
	said := ciao(t, "apply", "-f", manifest("size_mib: 100", 2))
	if said.code != 0 || !strings.Contains(said.err, "warning: volume data stays at 9 MiB") || strings.Contains(said.out, "size_mib") {
		t.Errorf("beyond the quota: %+v", said)
	}
}

func TestComposeGrowsOnlyToAWrittenSize(t *testing.T) {
	parallel(t)
	become(t, apiservertest.NewCluster(t))
	const text = `{services: {db: {image: db, volumes: ["data:/data"]}}, volumes: {data: {x-ciao: {size_mib: 10, backup: false}}}}`
	const volume = "{{.SizeMiB}},{{or .NoBackup false}}"
	enterProject(t, "shop", text)
	says(t, 0, "compose up")
	rewrite(t, text, "10", "20")
	says(t, 0, "compose up")
	shows(t, "20,true", volume, "list volumes")
	rewrite(t, text, "size_mib: 10, backup: false", "")
	says(t, 0, "compose up")
	shows(t, "20,false", volume, "list volumes")
}
