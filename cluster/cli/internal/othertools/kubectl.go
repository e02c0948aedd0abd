package othertools

import (
	"slices"
	"strings"
)

// editFile is the advice for commands that change a service in place.
const editFile = "change the manifest or Compose file, and use `ciao apply -f FILE`"

// serviceHabits are kubectl's commands on deployments, and Docker's on services. Each is listed
// twice: a name that is not found is passed on, so that ciao's command can suggest others.
func serviceHabits() (habits []Habit) {
	wait := append(waitFlags(), outputFlags()...)
	scale := append(same("--force"), wait...)
	for _, h := range []Habit{
		{Typed: "scale [service] @service --replicas=COUNT, scale @service=COUNT, service scale @service=COUNT, " +
			"service update --replicas=COUNT @service", Use: "scale NAME COUNT", Flags: scale},
		{Typed: "rollout status [service] @service…", Use: "wait service NAME…", Flags: same("--timeout=1m")},
		{Typed: "rollout history [service] @service", Use: "list revisions NAME", Flags: outputFlags()},
		{Typed: "rollout undo [service] @service…, service rollback @service", Use: "rollback service NAME…", Flags: append(same("--to-revision|--to=1"), wait...)},
		{Typed: "rollout restart [service] @service…, service update --force @service", Use: "restart service NAME…", Flags: wait},
		{Typed: "rollout pause|resume [service] @service…", Use: "update service NAME… --VERB"},
		{Typed: "get|describe (service) @service…", Use: "show service NAME…", Flags: outputFlags()},
		{Typed: "service ps @service", Use: "list instances --search NAME", Why: "the names of its instances begin with the service's"},
		{Typed: "service logs @service", Use: "logs service/NAME", Flags: same("-f|--follow", "-n|--tail=5", "--since=1m", "-t|--timestamps")},
	} {
		anyName := h
		anyName.Typed = strings.ReplaceAll(h.Typed, "@service", "NAME")
		habits = append(habits, h, anyName)
	}
	return append(habits,
		Habit{Typed: "rollout ARG…", Why: "write rollout status, history, undo, restart, pause or resume, and a name from `ciao list services`"},
		Habit{Typed: "service update ARG…, set image|env|resources ARG…", Why: "to change a service, " + editFile},
		Habit{Typed: "create deployment|deploy ARG…, service create ARG…", Why: keepRunning + "; for a workload that exists, use `ciao create service NAME --workload WORKLOAD`"},
	)
}

// kubectlHabits are the other commands of kubectl.
func kubectlHabits() []Habit {
	// ciao has no daemon sets, and needs no permission to move an instance that has no owner.
	drain := append(waitFlags(), Flag{Names: "--ignore-daemonsets"}, Flag{Names: "--force"},
		Flag{Names: "--delete-emptydir-data|--delete-local-data", Instead: "omit it, and see `ciao evacuate --help` for what happens to local data"})
	return []Habit{
		{Typed: "get all", Use: "list instances && list services && list jobs", Flags: outputFlags()},
		{Typed: "get|describe|create|delete configmap|configmaps|cm ARG…", Why: "ciao has no config maps; a workload has files and environment, and `ciao list secrets` lists secrets"},
		{Typed: "events, get events|event|ev", Use: "list events", Flags: append(slices.Concat(outputFlags(), same("-w|--watch", "--limit=5")),
			Flag{Names: "--sort-by=.lastTimestamp", Convert: byTime})},
		{Typed: "top (node)", Use: "list nodes", Flags: outputFlags()},
		{Typed: "config use-context NAME, use context NAME", Use: "context use NAME"},
		{Typed: "config delete-context NAME", Use: "context delete NAME", Why: deletes},
		{Typed: "config ARG…", Why: "`ciao login FILE` saves a context, `ciao context list` lists them, and --tenant selects a tenant"},
		{Typed: "wait (instance) NAME…", Use: "wait instance NAME…", Flags: append(same("--timeout=1m"), Flag{Names: "--for=condition=Ready", Convert: condition})},
		{Typed: "wait (service) NAME…", Use: "wait service NAME…", Flags: same("--timeout=1m"), Why: "ciao waits until a service's update is complete"},
		{Typed: "label (instance) NAME KEY=VALUE", Use: "update instance NAME --label KEY=VALUE", Flags: []Flag{{Names: "--overwrite"}}},
		{Typed: "label|annotate ARG…", Why: "`ciao update instance INSTANCE --label KEY=VALUE` labels an instance; for a service, " + editFile},
		{Typed: "diff|plan -f|--filename=FILE", Use: "apply --dry-run -f FILE", Flags: same("-o|--output=json")},
		{Typed: "diff|plan ARG…", Why: "`ciao apply --dry-run -f FILE` lists what a file would change"},
		{Typed: "create|replace -f|--filename=FILE", Use: "apply -f FILE", Why: "one command both creates and updates resources"},
		{Typed: "create secret generic ARG…", Why: "a secret has one value; use `ciao create secret NAME --file FILE` or `ciao create secret NAME --stdin`"},
		{Typed: "create secret docker-registry ARG…", Why: "use `ciao create login HOST --user USER --password-stdin`"},
		{Typed: "create namespace|ns NAME", Use: "create tenant NAME", Why: "ciao has tenants instead of namespaces"},
		{Typed: "drain NAME…", Use: "evacuate NAME…", Flags: drain, Why: "moving instances can discard their files"},
		{Typed: "cordon NAME…", Use: "evacuate NAME…", Why: "ciao cannot close a node without moving its instances away"},
		{Typed: "expose ARG…", Why: "`ciao update service SERVICE --host HOST --port PORT` adds a route, and `ciao port-forward SERVICE PORT` forwards a local port"},
		{Typed: "edit|patch|replace|set ARG…", Why: "to change a service or job, " + editFile + "; `ciao update --help` lists what else can be changed"},
		{Typed: "autoscale ARG…", Why: "ciao does not scale automatically; use `ciao scale SERVICE COUNT`"},
		{Typed: "debug ARG…", Why: "`ciao exec -it INSTANCE sh` opens a shell, and `ciao explain instance INSTANCE` says why it does not run"},
		{Typed: "auth ARG…", Why: "`ciao whoami` shows who you are and your role"},
		{Typed: "api-resources|api-versions ARG…", Why: "`ciao list --help` lists the kinds of resources"},
		{Typed: "taint|proxy|kustomize ARG…", Why: noEquivalent},
	}
}

// resourceHabits work for any kind of resource, as VERB KIND or as KIND VERB.
func resourceHabits() []Habit {
	change := slices.Concat(waitFlags(), outputFlags())
	remove := append(same("--wait"), force, Flag{Names: "--grace-period=0", Instead: "omit it; the workload's stop_grace applies"})
	return []Habit{
		{Typed: "KIND, KIND ls|list|status, get|describe|list|ls KIND", Use: "list KINDS", Flags: instanceListFlags()},
		{Typed: "get instance|instances", Use: "list instances", Flags: instanceListFlags()}, // the shell has a command of that name
		{Typed: "get|describe|show|status|info KIND NAME…, KIND get|describe|show|status|info NAME…", Use: "show KIND NAME…", Flags: outputFlags()},
		{Typed: "get|describe|show|status|info @instance…", Use: "show instance NAME…", Flags: outputFlags()},
		{Typed: "get|describe|show|status|info @service…", Use: "show service NAME…", Flags: outputFlags()},
		{Typed: "get|describe|show|status|info @job…", Use: "show job NAME…", Flags: outputFlags()},
		{Typed: "start|stop|restart KIND NAME…, KIND start|stop|restart NAME…", Use: "VERB KIND NAME…", Flags: change},
		{Typed: "explain|why KIND NAME", Use: "explain KIND NAME", Flags: outputFlags()},
		{Typed: "explain|why @instance", Use: "explain instance NAME", Flags: outputFlags()},
		{Typed: "explain|why @service", Use: "explain service NAME", Flags: outputFlags()},
		{Typed: "explain KIND", Why: "explain takes the name of an instance or service; `ciao apply --help` shows a manifest"},
		{Typed: "rm|delete|remove|destroy KIND NAME…, KIND rm|delete|remove|destroy NAME…", Use: "delete KIND NAME…", Flags: remove, Why: deletes},
		{Typed: "delete --all (instance)", Use: "delete instance --all", Flags: remove, Why: deletes},
		{Typed: "rm|delete|remove|destroy @volume…", Use: "delete volume NAME…", Flags: []Flag{force}, Why: deletes},
		{Typed: "KIND create|new|add ARG…", Why: "the verb comes first; see `ciao create --help`"},
		{Typed: "KIND WORD ARG…", Why: "ciao has no such command for KINDS, or a name is missing; see `ciao list KINDS` and `ciao help`"},
	}
}
