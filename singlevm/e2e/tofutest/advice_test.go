package tofutest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// applyAndPause runs `tofu apply`, and pauses the resulting update of the service web. It waits for
// the state updating, because the service is briefly degraded first, and cannot be paused then.
const applyAndPause = "tofu apply & until ciao show service web -f '{{.state}}' | grep -qx updating; do kill -0 $!; done; ciao update service web --pause || :; wait $!"

func TestKeysFromFiles(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	const keys = `ssh_keys = [file("key.pub")]`
	const vm = `kind = "vm"; image = ciao_image.disk.name; ` + keys
	p, _ := start(t, block("image", "disk", `source = "disk.raw"`)+block("ssh_key", "me", `key = file("key.pub")`)+block("workload", "vm", vm)+
		block("service", "web", "replicas = 0; workload = {; "+vm+"; }")+block("instance", "vm", "workload_id = ciao_workload.vm.id; "+keys))
	p.Write("key.pub", "# mine\nssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl me\r\n")
	p.Write("disk.raw", strings.Repeat("\x00", 510)+"\x55\xaa"+strings.Repeat("\x00", 1<<20-512))
	p.Apply()
	p.Forget(map[string]string{"ciao_image.disk": "disk", "ciao_ssh_key.me": "me", "ciao_workload.vm": "vm", "ciao_service.web": "web", "ciao_instance.vm": "vm"})
	p.Apply("5 imported, 0 added, 0 changed")

	// As after an undeletion, the state and the configuration have a key that the VM lacks.
	p.Edit(".id\n"+keys, ".id\n"+`ssh_keys = [replace(file("key.pub"), " me", " you")]`)
	p.Run(1, "sed -i 's/GKJl me/GKJl you/g' terraform.tfstate; tofu plan", "ssh_keys: changing it replaces")
}

func TestAdviceKeepsRestrictions(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("security_group", "a", "inbound = []; outbound = []")+block("security_group", "b", `inbound = [{ from = "any", protocol = "" }]`)+
		block("service", "web", "workload = {"+small+`, security_groups = [null] }; routes = [{ host = "a.test", allow = [], password = "", path = "" }]`))
	if out := p.Run(1, "tofu validate", "`no_inbound = true`", "`no_outbound = true`", "list the clients"); strings.Contains(out, "remove") {
		t.Error(out)
	}
}

func TestAdviceNamesAttributes(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("volume", "data", "size_mib = 8")+
		block("service", "db", "workload = {"+small+`, volumes = [{ size_mib = 1, target = "/a" }] }`))
	p.Run(1, "CIAO_TENANT_ID= tofu apply", "set the attribute tenant")
	p.Apply()
	p.Edit(`"/a"`, `"/b"`)
	p.Run(1, "tofu plan", "Instead of --force", "`discard_data = true`")
}

func TestSecretAwaitsServices(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, a := start(t, block("secret", "key", `value_wo = "v1"; value_wo_version = 1`)+
		block("service", "web", `update = { stable = "0s", deadline = "5m" }; workload = {`+small+`, secrets = [ciao_secret.key.name], health = { port = 80 } }`))
	p.Apply()
	p.Edit("v1", "v2", "= 1", "= 2", "busybox", "other")
	p.Apply("2 changed")
	p.Edit("= 2", "= 3", "5m", "1s") // the same value
	p.Apply("2 changed")

	p.Edit(`"0s"`, `"10m"`) // the restart lasts until its instance fails
	p.Apply()
	p.Edit("v2", "v3", "= 3", "= 4")
	p.Run(1, applyAndPause,
		"Cannot update secret key", "its new value is stored", "is paused")
	for _, name := range []string{"web-1", "web-2"} {
		a.SetProbe(name, cluster.HealthFailing)
	}
	p.Edit(`"v3"`, "\"v3\"\nno_wait = true")
	if out := p.Run(1, "tofu apply", "2 to change", "its secrets (key)"); strings.Contains(out, "ciao rollback") {
		t.Error(out)
	}

	// A broken service does not hold up its own repair.
	for _, name := range []string{"web-1", "web-2"} {
		a.SetProbe(name, cluster.HealthPassing)
	}
	p.Edit("\nno_wait = true", "", "v3", "v4", "= 4", "= 5", `"10m"`, `"0s"`, "1s", "5m")
	p.Apply("2 changed", "does not wait for service web")

	p.Edit(`"0s"`, `"10m"`)
	p.Apply()
	p.Edit(`"v4"`, "\"v5\"\nno_wait = true", "= 5", "= 6", `"10m"`, `"0s"`)
	p.Apply("2 changed")
}

// The service is not in the configuration, so only the secret can report its failure.
func TestSecretFailsUntilItsServicesRecover(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("secret", "key", "value_wo = uuid(); value_wo_version = 1"))
	p.Apply()
	p.Write("web.yaml", `{name: shop, workloads: [{name: web, kind: container, image: busybox, secrets: [key]}],
  services: [{name: web, workload: web, update: {stable: 0s}}]}`)
	p.Run(0, "ciao apply --wait web.yaml; sed -i s/0s/10m/ web.yaml; ciao apply web.yaml")
	p.Edit("= 1", "= 2")
	p.Run(1, applyAndPause)
	if out := p.Run(1, "tofu apply", "waits for its services again", "service web is paused"); strings.Contains(out, "gets a new value") {
		t.Error(out)
	}
	p.Edit("= 2", "= 3")
	p.Run(1, "tofu apply", "gets a new value", "service web is paused")
	p.Run(0, "sed -i s/10m/0s/ web.yaml; ciao apply web.yaml; ciao update service web --resume")
	p.Apply("1 changed")
	p.Run(0, "ciao show secret key -f '{{.version}} values'", "3 values") // no retry has sent one
}

func TestUndeleteAfterApply(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("volume", "v", "size_mib = 8"))
	p.Write("w.yaml", "{name: w, kind: container, image: busybox}")
	const useAndDestroy = "ciao create instance w --name w --volume v:/data --wait; ciao delete instance w --wait; tofu destroy; "
	commands := regexp.MustCompile(`ciao .* --replace|tofu state rm .*`)
	first := commands.FindAllString(p.Run(0, "ciao create workload w.yaml; tofu apply; "+useAndDestroy+"sed -i s/8/9/ main.tf; tofu apply", "starts empty"), 2)
	p.Run(0, useAndDestroy+"CIAO_UNDELETE=true tofu apply", "has older deleted data too", first[0])
	p.Run(0, strings.ReplaceAll(strings.Join(first, "\n"), "ADDRESS", "ciao_volume.v"))
	p.Apply("8 -> 9", "0 added, 1 changed")
}

func TestRetryAwaitsInstance(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, a := start(t, block("workload", "w", `kind = "container"; image = "busybox"; health = { port = 80 }`)+block("instance", "i", "workload_id = ciao_workload.w.id; stopped = true"))
	p.Apply()
	a.SetProbe("i", cluster.HealthStarting)
	p.Edit("true", "false")
	p.Run(1, "tofu apply & until ciao show instance i -f '{{.state}}' | grep -q active; do kill -0 $!; done; kill -TERM $!; wait $!")
	p.Write("short.tf", `provider "ciao" { timeout = "2s" }`)
	p.Run(1, "tofu apply", "Cannot update instance i")
	a.SetProbe("i", cluster.HealthPassing)
	p.Write("short.tf", "")
	p.Apply("1 changed")
}

// OpenTofu would show only one of the warnings if they had the same summary.
func TestWarnsEachTenantOfADetachment(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	const each, mount = `for_each = toset(["blue", "green"]); tenant = each.key; `, `volumes = [{ volume = ciao_volume.v[each.key].name, target = "/v" }]`
	p, _ := start(t, block("volume", "v", each+"size_mib = 8")+block("workload", "w", each+`kind = "container"; image = "busybox"`)+
		block("instance", "i", each+"workload_id = ciao_workload.w[each.key].id; "+mount))
	p.Apply()
	p.Edit(mount, "")
	p.Run(0, "tofu plan", "loses access to volume v (tenant blue)", "loses access to volume v (tenant green)")
}

func TestRenamedBlockInUse(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("security_group", "old", "no_inbound = true")+
		block("service", "web", "workload = {"+small+", security_groups = [ciao_security_group.old.name] }"))
	p.Apply()
	p.Edit(`group" "old"`, `group" "new"`, "group.old", "group.new")
	p.Run(1, "tofu apply", "keep it with a moved block")
	p.Write("moved.tf", "moved {\nfrom = ciao_security_group.old\nto = ciao_security_group.new\n}\n")
	p.Apply("0 added, 0 changed, 0 destroyed")
}

func TestNewNameInUse(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	for noun, body := range map[string]string{"secret": `value_wo = "x"`, "security_group": "no_inbound = true"} {
		t.Run(noun, func(t *testing.T) {
			p, _ := start(t, block(noun, "used", body)+
				block("service", "web", `update = { stable = "0s" }; workload = {`+small+", "+noun+"s = [ciao_"+noun+".used.name] }"))
			p.Apply()
			p.Edit(`name = "used"`, `name = "other"`)
			p.Run(1, "tofu apply", "`lifecycle { create_before_destroy = true }`")
			p.Edit(body, body+"\nlifecycle { create_before_destroy = true }")
			p.Apply("1 added, 1 changed, 1 destroyed")
		})
	}
}

func TestInstanceStoppedByHand(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("service", "web", "workload = {"+small+"}"))
	p.Apply()
	out := p.Run(0, "ciao stop instance web-1 --wait; tofu plan -detailed-exitcode", "service web has stopped instances", "start instance web-1")
	if out = p.Run(0, regexp.MustCompile(`ciao .* start instance.*`).FindString(out)+" --wait; tofu plan"); strings.Contains(out, "has stopped") {
		t.Error(out)
	}
}

func TestRenamedBlockIsImportedAgain(t *testing.T) {
	require.Slow(t)
	t.Parallel()
	p, _ := start(t, block("volume", "old", "size_mib = 8"))
	p.Apply()
	p.Edit(`volume" "old"`, `volume" "new"`)
	p.Write("imports.tf", "import {\nto = ciao_volume.new\nid = \"old\"\n}\n")
	p.Run(1, "tofu apply", "under two addresses")
	p.Run(1, "rm imports.tf; tofu import ciao_volume.new old; tofu apply", "under two addresses")
	p.Run(0, "tofu state rm ciao_volume.old")
	p.Settled()
}
