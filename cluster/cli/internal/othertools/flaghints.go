package othertools

import "strings"

// FlagHints returns what to use instead of the flags that other tools have for ciao's own commands,
// as terminal.Hints.Flags.
func FlagHints() map[string]string {
	const without = "the command without it: "
	const override = ", in an override file that you add with -f"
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
		{"compose up", "--attach --attach-dependencies --no-attach --no-log-prefix --timestamps --menu", "`ciao compose logs -f` after up"},
		{"compose up", "--always-recreate-deps", "--force-recreate, and name the dependencies too"},
		{"compose up", "--no-start", "--dry-run to check the project, or --scale SERVICE=0"},
		{"compose up", "--quiet-build", without + "builds print to standard error"},
		{"compose up, compose restart", "-t --timeout", "stop_grace_period in the Compose file"},
		{"compose restart", "--no-deps", without + "only the named services restart"},
		{"compose down, compose stop, compose start, compose restart", "--dry-run", "`ciao compose ps -a` to list the project's instances"},
		{"compose run", "-v --volume", "the service's key volumes" + override},
		{"compose run", "-l --label", "the service's key labels" + override},
		{"compose run", "--cap-add --cap-drop", "the service's keys cap_add and cap_drop" + override},
		{"compose run", "--name", "the name that -d prints"},
		{"compose run", "--use-aliases", without + "a one-off container never gets its service's traffic"},
		{"compose pull", "--policy", without + "pull always asks the registry"},
		{"compose build", "--push --builder --ssh -m --memory --print --check", "`docker compose build` for that"},
		{"exec, compose exec", "--privileged", "privileged: true in the workload or Compose file"},
		{"compose logs", "--index --no-log-prefix", "`ciao logs INSTANCE`"},
		{"logs, compose logs", "--until", "--timestamps, and filter the output"},
		{"compose ls", "--filter --status", "-o json, and filter the output"},
		{"compose ps, compose ls", "--no-trunc --orphans", "-o json, and filter the output"},
		{"compose port", "--index", "`ciao compose ps`, which shows the ports of each instance"},
		{"compose cp", "--all", "one copy for each instance"},
		{"cp, compose cp", "-a --archive", without + "copied files belong to the instance's user, and chown changes that"},
		{"cp", "-q --quiet", without + "it prints no progress"},
		{"stop instance, restart instance, compose stop, compose restart", "-s --signal", "stop_signal in the workload or Compose file"},
		{"start instance, compose start", "-a --attach -i --interactive", without + "then use `ciao logs -f INSTANCE` or `ciao exec -it INSTANCE sh`"},
		{"list instances", "-s --size", "`ciao list volumes` for the sizes of volumes"},
		{"list instances", "-p --project-name", "`ciao compose -p NAME ps`"},
		{"compose config", "--images --volumes --networks", "-o json, and filter the output"},
		{"compose config", "--profiles --variables --environment --hash --no-interpolate --no-normalize --no-path-resolution --no-consistency --resolve-image-digests",
			"`docker compose config` for that: this command prints the translated manifest"},
		{"compose", "--compatibility --parallel --all-resources", without + "it has no equivalent"},
		{"compose", "-v --version", "`ciao version`"},
		{"compose", "--dry-run", "`ciao compose up --dry-run`"},
	} {
		for command := range strings.SplitSeq(h.commands, ", ") {
			for flag := range strings.FieldsSeq(h.flags) {
				hints[strings.TrimSpace(command+" "+flag)] = h.use
			}
		}
	}
	return hints
}
