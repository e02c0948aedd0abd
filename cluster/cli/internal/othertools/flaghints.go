package othertools

import "strings"

// FlagHints returns what to use instead of the flags that other tools have for ciao's own commands,
// as terminal.Hints.Flags. Package composecmd has those for the flags of Docker Compose.
func FlagHints() map[string]string {
	const without = "the command without it: "
	hints := map[string]string{}
	for _, h := range []struct{ commands, flags, use string }{
		{"", "--format", "--output FORMAT"},
		{"", "--json", "--output json"},
		{"", "--yaml", "--output yaml"},
		{"", "-q --quiet", "--template to print one field"},
		{"", "--namespace", "--tenant"},
		{"", "-n", "--tenant for a namespace"},
		{"", "-A --all-namespaces", "--admin"},
		{"", "--replicas --count", "--instances"},
		{"", "-l --selector", "--label"},
		{"", "--filter", "--search"},
		{"", "--filename", "--file"},
		{"list instances", "-q --quiet", "--template '{{.id}}'"},
		{"list instances", "--filter", "--state, --label or --search"},
		{"list instances", "-a --all", without + "it lists instances in all states"},
		{"logs, compose logs", "--yaml", "--output json"},
		{"logs", "-p", "--previous"},
		{"logs", "-l --selector", "the name of a service instead"},
		{"logs, exec, cp", "-c --container", without + "an instance has one container"},
		{"exec", "-T --no-TTY --no-tty", "--stdin"},
		{"exec", "--interactive", "--stdin"},
		{"exec", "-d --detach", "`ciao compose exec -d SERVICE COMMAND` for a Compose service"},
		{"shell", "--host -p --port", "--controller HOST:PORT"},
		{"create instance", "-e", "--env"},
		{"create instance", "--workload", "the workload as the argument"},
		{"create service, create job, update job", "--replicas --instances", "--count"},
		{"update service", "--replicas --instances --count", "`ciao scale SERVICE COUNT`"},
		{"create job, update job", "--cron", "--schedule"},
		{"create image", "--id", "the image's name, also in workload files: ciao chooses the id"},
		{"create volume", "--description", "a descriptive name: volumes have no description"},
		{"move", "--target --node", "--to"},
		{"move", "--live --online", without + "a VM migrates live by default"},
		{"move", "--with-local-disks", without + "disks always move"},
		{"move", "--stateless", "--restart"},
		{"move", "--bwlimit", "--bandwidth"},
		{"exec", "--privileged", "privileged: true in the workload or Compose file"},
		{"logs", "--until", "--timestamps, and filter the output"},
		{"compose ls", "--status", "-o json, and filter the output"},
		{"cp", "-a --archive", without + "copied files belong to the instance's user, and chown changes that"},
		{"cp", "-q --quiet", without + "it prints no progress"},
		{"stop instance, restart instance, compose stop, compose restart", "-s --signal", "stop_signal in the workload or Compose file"},
		{"start instance, compose start", "-a --attach -i --interactive", without + "then use `ciao logs -f INSTANCE` or `ciao exec -it INSTANCE sh`"},
		{"list instances", "-s --size", "`ciao list volumes` for the sizes of volumes"},
		{"list instances", "-p --project-name", "`ciao compose -p NAME ps`"},
	} {
		for command := range strings.SplitSeq(h.commands, ", ") {
			for flag := range strings.FieldsSeq(h.flags) {
				hints[strings.TrimSpace(command+" "+flag)] = h.use
			}
		}
	}
	return hints
}
