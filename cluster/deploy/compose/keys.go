package compose

import (
	"reflect"
	"slices"
	"strings"
	"sync"
)

// verdict says what happens to a Compose key.
type verdict int

const (
	supported verdict = iota
	ignored           // with a note
	refused           // with a remedy
)

// rule is the verdict on some keys below a parent, in which * stands for a name. The verdict on an
// ignored or refused key also applies to its children. Children of a supported key need their own
// rules.
type rule struct {
	verdict verdict
	parent  string
	keys    string // separated by spaces
	text    string // what they become, the note, or the remedy
}

// Messages that several keys share.
const (
	noEffect          = "no effect here"
	noTuning          = "ignored; the nodes tune the kernel for all instances"
	onlySwarm         = "ignored, as by Docker Compose; x-ciao sets placement"
	pullsOnce         = "a node pulls an image only if it lacks it; `ciao compose up --pull always` pulls it again"
	unlimitedRestarts = "restarts are not limited in number, and their delay increases automatically"
	needsHost         = "needs the host, which containers cannot share; remove it, or run this service in a VM"
	selectsGPUs       = "select among the [granted GPUs](compose-hardware.md#gpus)"
	notIsolated       = "services on different networks can reach each other here, unless one of them has only networks with `internal: true`"
	needsNames        = "is not available, because the cluster assigns addresses; remove it, and use the service's name"
)

const inService = "services.*"

// rules has every key of the Compose schema. docs/use/compose-keys.md is made from it.
var rules = []rule{
	{supported, "", "name", "the project's name"},
	{supported, "", "version", "obsolete, as in Docker Compose"},
	{supported, "", "services volumes networks secrets configs include", "see below"},
	{refused, "", "jobs", "is not translated; write the jobs in a manifest, for `ciao apply`"},
	{refused, "", "models", "needs Docker's Model Runner; run the model as a service"},
	{supported, "include", "path env_file project_directory", "local files only"},

	{supported, inService, "image command entrypoint environment user hostname init privileged read_only stop_signal sysctls tmpfs ulimits", "the workload's key of that name"},
	{supported, inService, "tty stdin_open dns dns_search", "the same; the cluster's names still resolve with `dns`"},
	{supported, inService, "working_dir group_add cap_add cap_drop shm_size stop_grace_period", "`directory`, `groups`, `capabilities`, `shm_mib` and `stop_grace`"},
	{supported, inService, "env_file extends profiles", "resolved on your machine"},
	{supported, inService, "build deploy develop depends_on healthcheck networks ports volumes secrets configs", "see below"},
	{supported, inService, "container_name links", "further DNS names in the project, as is `hostname`"},
	{supported, inService, "extra_hosts", "`hosts`; `host-gateway` is ignored with a note"},
	{supported, inService, "volumes_from", "the mounts that the file gives to that service"},
	{supported, inService, "restart", "`on_exit`; the number in `on-failure:N` is ignored with a note"},
	{supported, inService, "scale", "`count`"},
	{supported, inService, "cpus cpu_count cpu_quota cpu_period mem_limit mem_reservation pids_limit", "`requirements`"},
	{supported, inService, "pull_policy", "`missing`, `never` and `build`; others are `missing`, with a note"},
	{supported, inService, "platform", "amd64 or arm64 selects such nodes, and is ignored with a note if there are none; others are refused"},
	{supported, inService, "security_opt", "`no-new-privileges`; `label` and `unconfined` are ignored with a note, and profiles are refused"},
	{supported, inService, "network_mode ipc cgroup isolation", "only Docker's default, such as `bridge` or `private`; others are refused"},
	{supported, inService, "devices gpus", "`devices`, with [grants](compose-hardware.md)"},
	{supported, inService, "runtime", "`runc`, or `nvidia` for [granted GPUs](compose-hardware.md#gpus); others are refused"},
	{ignored, inService, "annotations attach dns_opt domainname expose label_file labels logging mac_address userns_mode", noEffect},
	{ignored, inService, "blkio_config cgroup_parent cpu_percent cpu_shares cpuset mem_swappiness memswap_limit oom_kill_disable oom_score_adj storage_opt", noTuning},
	{ignored, inService, "pull_refresh_after", pullsOnce},
	{refused, inService, "pid uts cpu_rt_period cpu_rt_runtime credential_spec use_api_socket", needsHost},
	{ignored, inService, "device_cgroup_rules", "ignored; a container can open only the granted devices that exist when it starts"},
	{refused, inService, "external_links", "names containers outside the project; remove it, and reach other projects' services as PROJECT-SERVICE"},
	{refused, inService, "models provider", "needs a plugin of Docker; run that as a service with an image"},
	{refused, inService, "pre_start", "hooks are not run; make it a service, and depend on it with service_completed_successfully"},
	{refused, inService, "post_start pre_stop", "hooks are not run; move the command into the entrypoint"},
	{refused, inService, "umask", "is not available; call umask in the entrypoint"},

	{supported, inService + ".build", "context dockerfile dockerfile_inline args target additional_contexts cache_from cache_to entitlements extra_hosts labels network no_cache no_cache_filter pull secrets shm_size ssh ulimits", "passed to `docker build`; a context cannot be another service"},
	{supported, inService + ".build", "tags", "services that name one of them get the built image"},
	{ignored, inService + ".build", "isolation platforms provenance sbom", noEffect},
	{refused, inService + ".build", "privileged", "is not passed to docker build; use entitlements"},
	{supported, inService + ".build.secrets", "source target", "`--secret`"},
	{ignored, inService + ".build.secrets", "uid gid mode", noEffect},
	{supported, inService + ".build.ulimits.*", "soft hard", "`--ulimit`"},

	{supported, inService + ".develop", "watch", "see below"},
	{supported, inService + ".develop.watch", "path action target include ignore initial_sync exec", "rules for [`compose watch`](compose-watch.md); `x-initialSync` is read like `initial_sync`"},
	{supported, inService + ".develop.watch.exec", "command user working_dir environment", "the command of `sync+exec`"},
	{ignored, inService + ".develop.watch.exec", "privileged", "ignored; the command has the privileges of its container"},

	{supported, inService + ".devices", "source target permissions", "a [granted device](compose-hardware.md#devices), which is read-only without `w`"},
	{supported, inService + ".gpus", "capabilities count device_ids driver", selectsGPUs},
	{ignored, inService + ".gpus", "options", noEffect},

	{supported, inService + ".configs", "source target mode", "`files`; a config with `file` has that file's mode"},
	{ignored, inService + ".configs", "uid gid", "ignored; configs belong to root"},
	{supported, inService + ".secrets", "source target", "`secrets` and `secret_targets`"},
	{ignored, inService + ".secrets", "uid gid mode", "ignored; every user of the container can read its secrets"},
	{supported, inService + ".depends_on.*", "condition required", "`depends_on`"},
	{supported, inService + ".depends_on.*", "restart", "the service restarts when `up` updates the dependency, or `restart` names it"},
	{supported, inService + ".env_file", "path required format", "as in Docker Compose"},
	{supported, inService + ".extends", "file service", "local files only"},
	{supported, inService + ".ulimits.*", "soft hard", "`ulimits`"},
	{supported, inService + ".healthcheck", "test interval timeout retries start_period disable", "`health`, with Docker's defaults; without `test`, the image's check"},
	{ignored, inService + ".healthcheck", "start_interval", noEffect},

	{supported, inService + ".deploy", "replicas", "`count`"},
	{supported, inService + ".deploy", "resources restart_policy update_config", "see below"},
	{ignored, inService + ".deploy", "mode placement", onlySwarm},
	{ignored, inService + ".deploy", "endpoint_mode labels rollback_config", noEffect},
	{supported, inService + ".deploy.resources", "limits reservations", "see below"},
	{supported, inService + ".deploy.resources.limits", "cpus memory pids", "`requirements.limits` and `requirements.pids`"},
	{supported, inService + ".deploy.resources.reservations", "cpus memory", "`requirements`"},
	{refused, inService + ".deploy.resources.reservations", "generic_resources", "needs Swarm; reserve a GPU under devices, with `capabilities: [gpu]`"},
	{supported, inService + ".deploy.resources.reservations", "devices", "see below"},
	{supported, inService + ".deploy.resources.reservations.devices", "capabilities count device_ids driver", selectsGPUs},
	{ignored, inService + ".deploy.resources.reservations.devices", "options", noEffect},
	{supported, inService + ".deploy.restart_policy", "condition", "`on_exit`"},
	{ignored, inService + ".deploy.restart_policy", "delay max_attempts window", unlimitedRestarts},
	{supported, inService + ".deploy.update_config", "parallelism delay monitor failure_action order", "`update` and `drain`; `update.stable` is the longer of `delay` and `monitor`; `monitor: 1ms` turns the [watch of an update](services.md#what-deployed-means) off"},
	{ignored, inService + ".deploy.update_config", "max_failure_ratio", noEffect},

	{supported, inService + ".networks.*", "aliases", "further DNS names in the project"},
	{ignored, inService + ".networks.*", "driver_opts gw_priority interface_name mac_address priority use_service_name_alias", noEffect},
	{refused, inService + ".networks.*", "ipv4_address ipv6_address link_local_ips", needsNames},
	{supported, inService + ".ports", "target published protocol mode", "`ports`, at the CNCI's address in either mode; TCP and UDP"},
	{supported, inService + ".ports", "host_ip", "a port on a loopback address is not published; an empty address is refused; another is ignored with a note"},
	{ignored, inService + ".ports", "name app_protocol", noEffect},

	{supported, inService + ".volumes", "type source target read_only bind volume tmpfs", "see [Mounts](#mounts); the types are `volume`, `bind` and `tmpfs`"},
	{supported, inService + ".volumes", "consistency", "mounts are always consistent"},
	{refused, inService + ".volumes", "image", "is not available; copy the files in a Dockerfile"},
	{supported, inService + ".volumes.bind", "create_host_path", "if false, an absent path without a grant is refused"},
	{supported, inService + ".volumes.bind", "selinux", "copies need no label, and granted directories are never relabelled"},
	{ignored, inService + ".volumes.bind", "propagation recursive", noEffect},
	{supported, inService + ".volumes.volume", "subpath", "`subpath`"},
	{ignored, inService + ".volumes.volume", "labels", noEffect},
	{ignored, inService + ".volumes.volume", "nocopy", "ignored; an empty volume gets the image's files at its target"},
	{supported, inService + ".volumes.tmpfs", "size mode", "`tmpfs`"},

	{supported, "volumes.*", "name external", "a volume that several projects may use; an external one must exist"},
	{supported, "volumes.*", "driver driver_opts", "only `local`, and only with `o: bind`, which mounts `device`; others are refused"},
	{ignored, "volumes.*", "labels", noEffect},
	{supported, "volumes.*.external", "name", "as `name`"},
	{supported, "networks.*", "name driver", "a project has one network; drivers other than `bridge` and `overlay` are refused"},
	{supported, "networks.*", "enable_ipv6", "services have only IPv4 without it"},
	{supported, "networks.*", "internal", "security groups that [isolate](compose.md#internal-networks) the services whose networks are all internal"},
	{ignored, "networks.*", "external", "external networks are ignored; reach the services of other projects as PROJECT-SERVICE"},
	{supported, "networks.*", "driver_opts", "only `com.docker.network.bridge.host_binding_ipv4`, the default `host_ip` of ports; others are ignored with a note"},
	{ignored, "networks.*", "attachable enable_ipv4 ipam labels", noEffect},
	{supported, "secrets.*", "file environment name external", "a secret, which `up` creates or rotates; an external one must exist"},
	{ignored, "secrets.*", "labels", noEffect},
	{refused, "secrets.*", "driver driver_opts template_driver", "needs Swarm; give the value in file or environment"},
	{supported, "secrets.*.external", "name", "as `name`"},
	{supported, "configs.*", "file content environment", "`files`, or a read-only mount"},
	{ignored, "configs.*", "name labels", noEffect},
	{refused, "configs.*", "external template_driver", "needs Swarm; give the content in file, content or environment"},
}

// ruleIndex has the rules by parent and key. Below a parent that is followed by names, the only key
// is *.
var ruleIndex = sync.OnceValue(func() map[string]map[string]rule {
	index := map[string]map[string]rule{}
	for _, r := range rules {
		if index[r.parent] == nil {
			index[r.parent] = map[string]rule{}
		}
		for name := range strings.FieldsSeq(r.keys) {
			index[r.parent][name] = r
		}
		if above, named := strings.CutSuffix(r.parent, ".*"); named {
			index[above] = map[string]rule{"*": {}}
		}
	}
	return index
})

func join(parent, name string) string { return strings.TrimPrefix(parent+"."+name, ".") }

// childKeys returns the keys that may be below a key, or nil if it has names or values below it.
func childKeys(k key) []string {
	parent := ""
	for _, name := range k {
		if _, named := ruleIndex()[parent]["*"]; named {
			name = "*"
		}
		parent = join(parent, name)
	}
	return nonEmpty(slices.DeleteFunc(sorted(ruleIndex()[parent]), func(name string) bool { return name == "*" }))
}

// judgeKeys notes the ignored keys and refuses the refused ones below a value of the merged files.
func (t *translator) judgeKeys(value any, k key, parent string) {
	children := ruleIndex()[parent]
	if list, ok := value.([]any); ok && children != nil {
		for _, item := range list {
			t.judgeKeys(item, k.at(itemName(k[len(k)-1], item)), parent)
		}
	}
	fields, _ := value.(map[string]any)
	if children == nil {
		return
	}
	_, named := children["*"]
	for _, name := range sorted(fields) {
		at := k.at(name)
		switch r, known := children[name]; {
		case named:
			if len(k) > 1 || t.used[at.id()] || k[0] == "services" && t.active[name] {
				t.judgeKeys(fields[name], at, parent+".*")
			}
		case strings.HasPrefix(name, "x-"), t.applied[at.id()]:
		case known && r.verdict == supported:
			t.judgeKeys(fields[name], at, join(parent, name))
		case isEmpty(fields[name]) && !slices.Contains(trueByDefault, name):
		case !known:
			t.refuse(at, "is not supported; remove it in an override file")
		case r.verdict == refused:
			t.refuse(at, "%s", r.text)
		default:
			t.note(at, strings.TrimPrefix(strings.ReplaceAll(join(parent, name), ".*", ""), "services."), r.text)
		}
	}
}

// itemName is [itemNames] for an item of the merged files, which is in its long form.
func itemName(list string, item any) string {
	fields, _ := item.(map[string]any)
	text := func(name string) string { found, _ := fields[name].(string); return found }
	switch list {
	case "ports":
		return portName(text("published"), fields["target"])
	case "volumes":
		return text("target")
	}
	return text("source")
}

var trueByDefault = []string{"attach", "enable_ipv4", "provenance", "use_service_name_alias"}

// isEmpty reports whether a value is empty, and so has no effect.
func isEmpty(value any) bool {
	v := reflect.ValueOf(value)
	return value == nil || value == false || value == "" || (v.Kind() == reflect.Map || v.Kind() == reflect.Slice) && v.Len() == 0
}
