package othertools

// otherHabits are the commands of Nomad, Incus, Proxmox, virsh, ssh and valsov/orchestrator, and
// what is left of all habits when an argument is missing.
func otherHabits() []Habit {
	const called = "ciao has another name for this"
	live := []Flag{{Names: "--live|--online|--with-local-disks"}}
	return []Habit{
		{Typed: "log|tail ARG…", Use: "logs ARG…", Why: called},
		{Typed: "copy|scp ARG…", Use: "cp ARG…", Why: called},
		{Typed: "forward|tunnel ARG…", Use: "port-forward ARG…", Why: called},
		{Typed: "connect NAME", Use: "console NAME", Why: "a VM has a serial console"},
		{Typed: "ssh|shell|sh|enter @instance", Use: "exec -it NAME sh", Why: called},
		{Typed: "ssh|shell|sh|enter @compose", Use: "compose exec NAME sh", Why: called},
		{Typed: "shell WORD", Why: "the shell reads scripts from standard input, and `ciao exec -it INSTANCE sh` opens a shell in an instance"},
		{Typed: "launch|new WORKLOAD", Use: "create instance WORKLOAD", Why: called},
		{Typed: "launch WORKLOAD NAME", Use: "create instance WORKLOAD --name NAME", Why: called},
		{Typed: "boot NAME…", Use: "start instance NAME…", Why: called},
		{Typed: "halt|poweroff|shutdown NAME…", Use: "stop instance NAME…", Why: called},
		{Typed: "reboot NAME…", Use: "restart instance NAME…", Why: called},
		{Typed: "migrate|mv|relocate NAME", Use: "move NAME --to NODE", Flags: live, Why: called},
		{Typed: "migrate|mv|relocate NAME WORD", Use: "move NAME --to NODE", Flags: live, Why: called + ", which takes the name of a node"},
		{Typed: "start @path", Use: "apply -f NAME", Why: "start takes a file only in ciao's shell"},
		{Typed: "ui|dashboard|webui|gui", Use: "web", Why: called},
		{Typed: "client|repl ARG…", Why: "ciao has a prompt for the cluster of your login; see `ciao shell --help`"},
		{Typed: "list-nodes", Use: "list nodes", Flags: outputFlags()},
		{Typed: "ps|stats|cluster-info WORD…", Why: "VERB does not take these arguments; see `ciao help`"},
		{Typed: "get|describe|inspect", Why: "name a resource or a kind of them; `ciao list --help` lists the kinds"},
		{Typed: "kill|pause|unpause|port|rmi|drain|cordon|ssh", Why: "a name is missing; see `ciao help`"},
	}
}
