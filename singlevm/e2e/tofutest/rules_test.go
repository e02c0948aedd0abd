package tofutest

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

const small = `kind = "container", image = "busybox"`

// Each mistake is reported at its line, which ends in #, even if the tenant does not exist yet.
func TestBadInput(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	const workload = "workload = {" + small + "}; "
	inner := func(line string) string { return "workload = { #; " + small + "; " + line + "; }" }
	const someID = `workload_id = "` + apiservertest.Green + `"; `
	p, _ := start(t, block("workload", "moves", `kind = "container"; image = "a"; drain = "start-first"`)+block("instance", "a", "workload_id = ciao_workload.moves.id"))
	p.Run(1, "tofu apply", "workload_id: its drain is start-first")
	for _, cases := range [][][2]string{{ // these end the run before any plan
		{"volume", "size_mib = 1.5 #"},
		{"volume", "size_mib = 1e30 #"},
		{"security_group", "inbound = [] #"},
		{"security_group", `inbound = [{ from = "any", port = 0 }] #`},
		{"service", workload + `routes = [{ host = "a.test", allow = [] }] #`},
		{"service", inner("command = [null]")},
		{"job", workload + `timeout = "soon" #`},
		{"secret", `value_wo = "" #`},
		{"instance", someID + "vcpus = 0 #"},
	}, {
		{"volume", "size_mib = -1 #"},
		{"volume", `size_mib = 1; storage = "tape" #`},
		{"security_group", `inbound = [{ from = "A B" }] #`},
		{"security_group", `inbound = [{ from = "any" }]; no_inbound = true #`},
		{"service", workload + "replicas = -1 #"},
		{"service", workload + `routes = [{ port = 80, host = "*.test" }] #`},
		{"service", workload + `start_after = [{ service = "a", condition = "never" }] #`},
		{"service", inner("requirements = { memory_mib = 1 }")},
		{"service", inner(`stop_grace = "soon"`)},
		{"service", inner(`description = format("%2000s", "")`)},
		{"service", inner("environment = { A = ciao_tenant.red.id }; ports = [{ port = 70000 }]")},
		{"job", workload + `schedule = "sometimes" #`},
		{"workload", `kind = "jail" #`},
		{"workload", `kind = "vm"; image = "a"; cloud_init = "#cloud-config\n[" #`},
		{"instance", `workload_id = "busybox" #`},
		{"instance", someID + "memory_mib = -1 #"},
		{"instance", someID + `labels = { "" = "" } #`},
		{"secret", `base64 = true; value_wo = "?" #`},
		{"repository", `password_wo = "a"; address = "ftp://a" #`},
		{"repository", `address = "/backups"; password_wo = " a" #`},
		{"repository", `address = "/backups"; password_wo = "a"; schedule = "often" #`},
		{"ssh_key", `key = "none" #`},
		{"image", `source = "absent" #`},
		{"tenant", "subnet_bits = 3 #"},
		{"tenant", "quotas = { ponies = 1 } #"},
	}} {
		text := block("tenant", "red", "")
		for n, c := range cases {
			if c[0] != "tenant" {
				c[1] += "; tenant = ciao_tenant.red.id"
			}
			text += block(c[0], fmt.Sprint("r", n), c[1])
		}
		p.Write("main.tf", text)
		reports := map[int]string{}
		for line := range strings.Lines(p.Run(1, "tofu plan -json")) {
			var message struct {
				Diagnostic struct {
					Detail string
					Range  struct{ Start struct{ Line int } }
				}
			}
			require.NoError(t, json.Unmarshal([]byte(line), &message))
			reports[message.Diagnostic.Range.Start.Line] += message.Diagnostic.Detail
		}
		for n, line := range strings.Split(text, "\n") {
			if report := reports[n+1]; strings.HasSuffix(line, "#") != (report != "") {
				t.Errorf("the report for `%s` is %q", line, report)
			}
		}
	}
}

func TestReplacementNeedsConsent(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	original := block("volume", "data", "size_mib = 8")
	p, _ := start(t, original)
	p.Apply()
	p.Write("w.yaml", "{name: w, kind: container, image: busybox}") // a volume has data once it was attached
	p.Run(0, "ciao create workload w.yaml; ciao create instance w --name w --volume data:/data --wait; ciao delete instance w --wait")
	const advice = "`discard_data = true`"
	for _, edit := range [][3]string{
		{"= 8", "= 4", "cannot shrink"},
		{`name = "data"`, `name = "other"`, advice},
		{`name = "data"`, "name = timestamp()", advice},
		{"= 8", "= 8\ntenant = \"green\"", advice},
		{`"data" {`, `"other" {`, "a moved block"},
	} {
		p.Edit(edit[0], edit[1])
		p.Run(1, "tofu plan", edit[2])
		p.Write("main.tf", original)
	}
	p.Run(1, "tofu plan -replace ciao_volume.data", advice)
	p.Run(1, "CIAO_TENANT_ID=green tofu plan -replace ciao_volume.data", "not in the provider's tenant green")
	p.Run(1, "tofu taint ciao_volume.data; tofu plan", "tofu untaint")
	p.Run(0, "tofu plan -destroy -refresh=false")
	p.Edit("= 8", "= 8\ndiscard_data = true")
	p.Run(1, "CIAO_UNDELETE=true tofu plan", "unset CIAO_UNDELETE")
	out := p.Apply("1 added, 0 changed, 1 destroyed", "under another name:")
	p.Run(0, regexp.MustCompile(`ciao .* undelete .*`).FindString(out)+"; ciao show volume data-old")

	// A tenant in use is not adopted, although it has deleted data.
	p.Write("tenant.tf", block("tenant", "blue", ""))
	p.Run(1, "ciao delete volume data-old; CIAO_UNDELETE=true tofu plan", "keep that tenant")
}

func TestNothingIsAdopted(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	const service, repository = "replicas = 0; workload = {" + small + "}", `address = "/backups"; password_wo = "a"; schedule = "@yearly"`
	taken := block("service", "web", service) + block("job", "job", "workload = {"+small+"}") + block("secret", "key", `value_wo = "a"`) +
		block("security_group", "db", "no_inbound = true") + block("domain", "localhost", "")
	p, _ := start(t, taken+block("workload", "mine", `kind = "container"; image = "mine"`)+block("repository", "old", repository))
	p.Run(1, "tofu apply; tofu plan -replace ciao_repository.old", "`take_over = true`")
	p.Run(0, "rm terraform.tfstate; ciao delete repository old")
	p.Write("main.tf", taken+block("service", "mine", service)+block("repository", "new", repository))
	p.Run(1, "CIAO_UNDELETE=true tofu apply", "ADDRESS blue/web", "ADDRESS blue/job", "ADDRESS blue/key", "ADDRESS blue/db", "ADDRESS blue/localhost", "would be overwritten", "`take_over = true`")
	p.Write("main.tf", block("repository", "new", repository+"; take_over = true"))
	p.Apply("1 added, 0 changed, 0 destroyed")

	p.Write("compose.yaml", "services: {app: {image: busybox}}")
	p.Write("main.tf", block("service", "app", service))
	p.Run(1, "ciao compose -p shop up -d; tofu import ciao_service.app shop-app", "belongs to a Compose project")
}

func TestFailedUpdateIsRetried(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("service", "web", `update = { stable = "0s", deadline = "5m" }; workload = {`+small+`, health = { port = 80, path = "/" } }`))
	p.Apply()
	p.Edit(`"5m"`, `"5m", on_failure = "rollback"`) // it means more than the default
	p.Apply("1 changed")
	p.Edit(`"/"`, `"`+apiservertest.FailingPath+`"`)
	p.Run(1, "tofu apply", "was rolled back")
	p.Run(2, "tofu plan -detailed-exitcode", `"/" -> "/fail"`)
	p.Edit(`"busybox"`, `"other"`, `"5m"`, `"1s"`, "rollback", "pause")
	p.Run(1, "tofu apply", "is paused")
	p.Run(1, "tofu apply", "will resume its update", "is paused")
	p.Edit(apiservertest.FailingPath, "/repaired", `"1s"`, `"5m"`)
	p.Apply("0 added, 1 changed")

	// The cluster has the new revision, but nobody has seen it become ready.
	p.Edit(`"other"`, `"third"`, `"0s"`, `"10m"`, "update =", "replicas = 2\nupdate =", "/repaired", apiservertest.FailingPath)
	p.Run(1, "tofu apply & until ciao show service web -o json | grep -q third; do kill -0 $!; done; kill -TERM $!; wait $!")
	p.Run(2, "tofu plan -detailed-exitcode", `"updating" -> (known after apply)`)
}

func TestInterruptedCreationIsRecorded(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, a := start(t, block("service", "web", "workload = {"+small+", health = { port = 80 } }"))
	a.SetProbe("web-1", cluster.HealthStarting)
	p.Run(1, "tofu apply & until ciao show instance web-1; do kill -0 $!; done >/dev/null 2>&1; kill -TERM $!; wait $!")
	p.Run(0, "tofu untaint ciao_service.web")
	p.Run(2, "tofu plan -detailed-exitcode", "0 to add, 1 to change")
	a.SetProbe("web-1", cluster.HealthPassing)
	p.Apply("0 added")
}

func TestGeneratedSecret(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("secret", "key", "value_wo = uuid(); value_wo_version = 1"))
	p.Apply()
	p.Run(0, "rm terraform.tfstate; tofu import ciao_secret.key key")
	p.Settled()
	p.Edit("= 1", "= 2")
	p.Run(0, "cp terraform.tfstate old")
	p.Apply("1 changed")
	p.Edit("= 2", "= 1")
	p.Run(0, "cp old terraform.tfstate") // for this state, somebody else has changed the value
	p.Apply("1 changed")
	p.Run(0, "ciao show secret key -f 'version {{.version}}'", "version 3")
}

// Unknown settings select no other cluster, and a lost role leaves the state intact.
func TestCredentials(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, a := start(t, block("workload", "web", `kind = "container"; image = "a"; command = ["b"]`)+`
		variable "key" { ephemeral = true }
		variable "controller" {}
		resource "terraform_data" "cluster" { input = var.controller }
		provider "ciao" {
			controller = terraform_data.cluster.output
			api_key = var.key
		}`)
	admin := *p
	key := func(role cluster.Role, tenant string) string {
		return strings.TrimSpace(admin.Run(0, fmt.Sprintf("ciao --tenant %s create api-key %s --role %[2]s 2>/dev/null", tenant, role)))
	}
	p.Env = []string{client.EnvCA + "=" + a.CA(), "TF_VAR_controller=" + a.Address, "TF_VAR_key=" + key(cluster.RoleMember, apiservertest.Blue)}
	p.Apply("2 added")
	p.Run(1, "tofu plan -replace terraform_data.cluster", "settings are not known yet")
	p.Run(1, "TF_VAR_key= tofu plan", "api_key: is empty")
	p.Run(1, "TF_VAR_key="+key(cluster.RoleMember, apiservertest.Green)+" tofu apply", "you have no role in it")
	p.Run(1, "TF_VAR_key="+key(cluster.RoleViewer, apiservertest.Blue)+" tofu apply", "a viewer cannot see")
	p.Settled()
}

func TestIgnoreChanges(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	service := `replicas = 0; labels = { a = "1" }; workload = {` + small + "}; lifecycle { ignore_changes = %s }"
	p, _ := start(t, block("service", "some", fmt.Sprintf(service, "[workload.image, labels]"))+block("service", "all", fmt.Sprintf(service, "all")))
	p.Apply()
	p.Edit("busybox", "other", `"1"`, `"2"`)
	p.Settled()
}

func TestPublicResources(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	const workload = `kind = "container"; image = "busybox"`
	public := block("image", "base", `visibility = "public"; source = "image.tar"`) + block("workload", "web", workload+`; visibility = "public"`)
	p, _ := start(t, public+strings.Replace(block("workload", "web", workload), "web", "own", 1))
	p.Run(0, "tar cf image.tar main.tf")
	p.Apply("3 added")
	// The public workload now answers to the name of the private one.
	p.Run(0, "ciao delete workload web; tar cf image.tar versions.tf")
	p.Apply("1 added, 1 changed, 0 destroyed")
	p.Run(0, "tofu destroy", "3 destroyed")
}

func TestEphemeralVolumeIsData(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("workload", "web", `kind = "container"; image = "busybox"; volumes = [{ size_mib = 1, target = "/a", ephemeral = true }]`)+
		block("instance", "web", "workload_id = ciao_workload.web.id"))
	p.Run(0, "tofu apply; tofu state rm ciao_instance.web; tofu import ciao_instance.web web")
	p.Settled()
	p.Run(1, "tofu plan -replace ciao_instance.web", "`discard_data = true`")
	p.Run(0, "tofu plan -destroy", "has data that cannot be undeleted")
}

func TestRenamedServiceWouldLoseVolumes(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("service", "db", "workload = {"+small+`, volumes = [{ size_mib = 1, target = "/a" }] }`))
	p.Run(0, "tofu apply; tofu apply -replace ciao_service.db", "leaves its instances' volumes behind")
	p.Edit(`name = "db"`, `name = "pg"`)
	p.Run(1, "tofu plan", "`discard_data = true`")
}

// A mistake leaves an instance neither open nor stopped.
func TestInstanceMistakes(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("security_group", "db", "no_inbound = true")+block("volume", "v", "size_mib = 1")+
		block("workload", "db", `kind = "container"; image = "busybox"; security_groups = [ciao_security_group.db.name]`)+
		block("instance", "db", `workload_id = ciao_workload.db.id; security_groups = ["typo"]; `+
			`volumes = [{ volume = "v", target = "/b", shared = true }, { volume = "v", target = "/a", shared = true }]`))
	p.Run(0, "! tofu apply && ! ciao show instance db", "create it first")
	p.Edit(`["typo"]`, "[]")
	p.Run(1, "tofu plan", "would leave its workload's groups")
	p.Edit("[]", "null")
	p.Apply()
	p.Run(1, "ciao detach security-group db db; tofu plan", `set security_groups = ["db"]`)
	p.Edit("null", `["db"]`)
	p.Apply("1 changed")
	p.Edit("true }]", `true }, { volume = "typo", target = "/c" }]`)
	p.Run(0, "! tofu apply && ciao show instance db -f '{{.state}} since start {{.generation}}'", "active since start 1")
}
