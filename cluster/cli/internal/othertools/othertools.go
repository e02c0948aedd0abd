// Package othertools finds the ciao command for a command line of Docker, Kubernetes, Nomad,
// Incus, Proxmox or virsh.
package othertools

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// otherCommands name no resource in other tools. What follows them is appended to our command,
// unless that is complete: then it has words in capitals.
var otherCommands = map[string]string{
	"ps": "list instances", "events": "list events", "info": "list nodes", "cluster-info": "list nodes",
	"rmi": "delete image", "stats": "top", "load": "create image", "import": "create image", "upload": "create image",
	"pull": "create image", "push": "create image", "build": "create image", "tag": "update image", "port": "show instance", "log": "logs", "tail": "logs",
	"ssh": "exec -it", "shell": "exec -it", "sh": "exec -it", "enter": "exec -it", "connect": "console", "copy": "cp", "scp": "cp", "forward": "port-forward", "tunnel": "port-forward",
	"drain": "evacuate", "cordon": "evacuate", "plan": "apply --dry-run", "diff": "apply --dry-run", "deploy": "apply",
	"client": "shell --controller HOST:PORT", "repl": "shell", "list-nodes": "list nodes",
	"ui": "web", "dashboard": "web", "webui": "web", "gui": "web",
}

// contextCommands map kubectl's spellings, and VERB NOUN, to the subcommands of `ciao context`.
var contextCommands = map[string]string{
	"list contexts": "list", "get contexts": "list", "config get-contexts": "list", "config current-context": "list",
	"use context": "use", "config use-context": "use",
}

// otherVerbs are verbs of other tools, and those of ours that other tools put behind the resource.
var otherVerbs = map[string]string{
	"get": "list", "ls": "list", "list": "list", "describe": "show", "inspect": "show", "info": "show", "status": "show", "show": "show",
	"create": "create", "new": "create", "add": "create", "launch": "create", "run": "create", "rm": "delete", "delete": "delete", "remove": "delete", "destroy": "delete",
	"start": "start", "boot": "start", "resume": "start", "unpause": "start", "pause": "stop", "suspend": "stop", "stop": "stop", "kill": "stop", "halt": "stop", "poweroff": "stop", "shutdown": "stop",
	"restart": "restart", "reboot": "restart", "rollout": "restart", "edit": "update", "set": "update", "rename": "update", "update": "update",
	"attach": "attach", "detach": "detach", "wait": "wait", "trace": "trace", "explain": "explain", "why": "explain",
}

// otherResources are words of other tools for our things, all without an s at their end.
var otherResources = map[string]string{
	"pod": "instance", "po": "instance", "container": "instance", "vm": "instance", "machine": "instance", "server": "instance", "alloc": "instance", "proces": "instance", "processe": "instance",
	"deployment": "service", "cronjob": "job", "template": "workload", "flavor": "workload", "svc": "service",
	"disk": "volume", "pvc": "volume", "pv": "volume", "no": "node", "host": "node", "namespace": "tenant", "ns": "tenant",
	"key": "ssh-key", "keypair": "ssh-key", "ip": "external-ip", "floating-ip": "external-ip", "network": "cnci", "quota": "quota", "event": "event",
}

// Dictionary translates into the commands of ciao.
type Dictionary struct {
	IsNoun func(singular string) bool // reports whether ciao has a noun
}

// Resource is the resource that a word means, in the singular; empty is none.
func (d Dictionary) Resource(word string) string {
	word = nouns.Singular(strings.ToLower(word))
	if d.IsNoun(word) {
		return word
	}
	return otherResources[word]
}

// Meant is the command line that does what the words of another tool ask for, empty if none is
// known. It is sure where the words are known, also that we have no such command, and not where a
// name may be a slip in the resource: `stop web` means the instance, `stop instnace` does not.
func (d Dictionary) Meant(words []string) (use string, sure bool) {
	first, rest := words[0], words[1:]
	if len(rest) > 0 && contextCommands[first+" "+rest[0]] != "" {
		return strings.Join(append([]string{"context", contextCommands[first+" "+rest[0]]}, rest[1:]...), " "), true
	}
	if len(rest) == 1 && strings.ContainsAny(rest[0], `./\`) { // a file
		if use := map[string]string{"start": "apply -f ", "shell": "shell < "}[first]; use != "" {
			return use + terminal.Quote(rest[0]), true
		}
	}
	if first == "migrate" || first == "mv" || first == "relocate" {
		return meantByMigrate(rest), true
	}
	if resource := d.Resource(first); resource != "" { // docker volume rm data; virsh pools
		if len(rest) == 0 {
			return sentence("list", resource, nil), true
		}
		if verb := otherVerbs[rest[0]]; verb != "" {
			return sentence(verb, resource, rest[1:]), true
		}
	}
	if first == "run" && len(rest) > 0 {
		return d.meantByRun(rest)
	}
	verb := otherVerbs[first]
	if verb != "" && len(rest) > 0 { // kubectl get pods
		if resource := d.Resource(rest[0]); resource != "" {
			return sentence(verb, resource, rest[1:]), true
		}
	}
	if command := otherCommands[first]; command != "" && (len(rest) == 0 || verb == "") {
		if strings.ToLower(command) != command {
			rest = nil
		}
		return strings.Join(append([]string{command}, rest...), " "), true
	}
	switch {
	case verb == "" || len(rest) == 0:
		return "", verb != ""
	case first == "attach": // docker attach web
		return "logs --follow " + rest[0], false
	case verb == "list":
		verb = "show" // kubectl get web
	}
	return sentence(verb, "instance", rest), otherVerbs[first] != first && !slices.Contains(ambiguousVerbs, first)
}

// meantByMigrate answers Proxmox's `migrate VM NODE` and virsh's `migrate DOMAIN URI`.
func meantByMigrate(names []string) string {
	instance, node := "INSTANCE", "NODE"
	if len(names) > 0 {
		instance = terminal.Quote(names[0])
	}
	if len(names) > 1 && !strings.Contains(names[1], ":") {
		node = terminal.Quote(names[1])
	}
	return "move " + instance + " --to " + node
}

// meantByRun answers `ciao run WORD`, where the word is not a daemon.
func (d Dictionary) meantByRun(words []string) (use string, sure bool) {
	switch resource := d.Resource(words[0]); {
	case resource == "job" && len(words) > 1:
		return sentence("start", resource, words[1:]), true
	case resource != "" && len(words) > 1:
		return sentence("create", resource, words[1:]), true
	case len(words) > 1:
		return "run --image " + terminal.Quote(words[0]) + " -- COMMAND", false
	}
	return "run --image " + terminal.Quote(words[0]), false
}

// ambiguousVerbs are ours as well, for other things.
var ambiguousVerbs = []string{"add", "remove"}

// sentence is a command of ciao's. Things that are named are shown, others are listed.
func sentence(verb, resource string, names []string) string {
	switch {
	case verb == "show" && len(names) == 0:
		verb = "list"
	case verb == "list" && len(names) > 0 && !slices.Contains([]string{"quota", "event"}, resource):
		verb = "show"
	}
	if verb == "list" {
		resource = cluster.Plural(resource)
	}
	return strings.Join(append([]string{verb, resource}, names...), " ")
}
