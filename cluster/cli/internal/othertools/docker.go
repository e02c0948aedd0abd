package othertools

// Reasons that several habits share.
const (
	deletes      = "this would delete something, so it was not run"
	noAttach     = "ciao cannot attach to a running container's input"
	noPause      = "ciao cannot freeze instances, only stop them"
	noEquivalent = "ciao has no equivalent of this command; see `ciao help`"
)

// force needs no translation, because ciao deletes what runs, too.
var force = Flag{Names: "-f|--force"}

// keepRunning is the advice for a container that should outlive the command.
const keepRunning = "describe the container in compose.yaml, and use `ciao compose up`"

// composeHabits are Docker Compose's commands without the word compose, and those that `ciao
// compose` lacks. That command takes Docker's flags, so they are passed on.
func composeHabits() []Habit {
	project := same("-f|--file=compose.yaml", "-p|--project-name=shop", "--project-directory=.", "--env-file=.env", "--profile=debug")
	build := append(same("--no-cache", "--pull", "--build-arg=A=1", "-q|--quiet"), project...)
	pull := append(same("--ignore-pull-failures", "--include-deps", "-q|--quiet"), project...)
	const upload = "`ciao create image NAME FILE` uploads what `docker save` writes"
	return []Habit{
		{Typed: "up|watch ARG…", Use: "compose VERB ARG…", Flags: project},
		{Typed: "down ARG…", Use: "compose down ARG…", Flags: project, Why: deletes},
		{Typed: "build, build @declared…", Use: "compose build NAME…", Flags: build},
		{Typed: "pull, pull @declared…", Use: "compose pull NAME…", Flags: pull},
		{Typed: "build|buildx ARG…, image build ARG…", Why: "ciao builds the images of Compose projects with `ciao compose build`; for any other, " + upload},
		{Typed: "pull ARG…, image pull ARG…", Why: "nodes pull an image when an instance needs it; `ciao compose pull` renews the images of a project"},
		{Typed: "push|load|import|upload ARG…, image push|load|import ARG…", Why: "ciao has no registry; " + upload},
		{Typed: "config, compose convert", Use: "compose config", Flags: append(same("--services", "-q|--quiet", "--format=json", "-o|--output=json"), project...)},
		{Typed: "compose pause ARG…", Why: noPause + "; use `ciao compose stop SERVICE`"},
		{Typed: "compose unpause ARG…", Why: noPause + "; use `ciao compose start SERVICE`"},
		{Typed: "compose attach ARG…", Why: noAttach + "; use `ciao compose logs --follow SERVICE` or `ciao compose exec SERVICE sh`"},
		{Typed: "compose push ARG…", Why: "`ciao compose up` uploads the images that it builds"},
		{Typed: "compose create ARG…", Why: "`ciao compose up` creates and starts services, and `ciao compose up --dry-run` only checks"},
		{Typed: "compose top ARG…", Why: "`ciao compose exec SERVICE ps` lists the processes of a service"},
		{Typed: "compose stats ARG…", Why: "`ciao top` shows the usage of all your instances"},
		{Typed: "compose events ARG…", Why: "`ciao list events --follow` prints the events of all your instances"},
		{Typed: "compose volumes ARG…", Why: "`ciao list volumes` lists the volumes of all your projects"},
		{Typed: "compose export ARG…", Why: "`ciao compose cp SERVICE:PATH DESTINATION` copies files out of a service"},
		{Typed: "compose commit ARG…", Why: "build the image from a Dockerfile with `ciao compose up --build`"},
		{Typed: "compose publish ARG…", Why: "publish with Docker Compose, and run the downloaded file with `ciao compose -f FILE up`"},
		{Typed: "compose bridge ARG…", Why: "`ciao compose config` prints the project as a manifest"},
		{Typed: "stack ls|list", Use: "compose ls", Flags: same("--format=json")},
		{Typed: "stack ps|services PROJECT", Use: "compose -p PROJECT ps", Flags: same("-q|--quiet", "--format=json")},
		{Typed: "stack deploy|up -c|--compose-file=FILE PROJECT", Use: "compose -f FILE -p PROJECT up"},
		{Typed: "stack rm|down|remove PROJECT", Use: "compose -p PROJECT down", Why: deletes},
	}
}

// runHabits are `docker run` and `kubectl run`.
func runHabits() []Habit {
	flags := append(same("-e|--env=A=1", "--env-file=.env", "-i|--interactive|--stdin", "-t|--tty", "--memory-mib=64", "--secret=key", "--project=shop", "--timeout=1m"),
		Flag{Names: "--rm"},
		Flag{Names: "-m|--memory=64m", Convert: memory},
		Flag{Names: "-d|--detach", Instead: "to keep it running, " + keepRunning},
		Flag{Names: "-P|--publish-all", Instead: "to publish ports, " + keepRunning},
		Flag{Names: "-p|--publish=8080:80", Instead: "to publish ports, " + keepRunning},
		Flag{Names: "--name=web", Instead: "omit it, or " + keepRunning},
		Flag{
			Names:   "-v|--volume|--mount|-h|--hostname|-l|--label|-w|--workdir|-u|--user|--entrypoint|--network|--cpus|--restart=x",
			Instead: "set it for a service in compose.yaml, and use `ciao compose run SERVICE`",
		})
	ofPod := append([]Flag{{Names: "--restart=Never"}}, flags...) // --rm rules out a restart
	return []Habit{
		{Typed: "run --image=IMAGE COMMAND…", Use: "run --image IMAGE -- COMMAND…", Flags: flags},
		{Typed: "run --workload=WORKLOAD COMMAND…", Use: "run --workload WORKLOAD -- COMMAND…", Flags: flags},
		{Typed: "run --rm --image=IMAGE NAME COMMAND…", Use: "run --image IMAGE -- COMMAND…", Flags: ofPod, Why: "ciao chooses the name itself"},
		{Typed: "run --image|--workload=IMAGE WORD… COMMAND…", Why: "put -- before the command that it should run; to keep it running, " + keepRunning},
		{Typed: "run (job) NAME", Use: "start job NAME", Why: "a job is started"},
		{
			Typed: "run @declared ARG…", Flags: flags,
			Why: "NAME may be an image or a service of this project; use `ciao compose run NAME COMMAND` for the service, or `ciao run --image NAME -- COMMAND`",
		},
		{Typed: "run IMAGE ARG…, container run IMAGE ARG…", Use: "run --image IMAGE -- ARG…", Flags: flags},
	}
}

// dockerHabits are Docker's commands on containers, and those that take a bare name.
func dockerHabits() []Habit {
	inspect := append(outputFlags(), Flag{Names: "-f={{.}}", Convert: format})
	const grace = "-t|--time|--timeout=10"
	noGrace := Flag{Names: grace, Instead: "omit it; the workload's stop_grace sets how long an instance may take to stop"}
	change := append(outputFlags(), same("--wait")...)
	stop := append([]Flag{noGrace}, change...)
	remove := append(same("--wait"), force)
	newest := []Flag{{Names: "-n|--last=1", Instead: "use --sort age with --limit"}, {Names: "-l|--latest", Instead: "use --sort age with --limit"}}
	const stopped = "--state stopped,exited,failed"
	return []Habit{
		{Typed: "ps, container ls|list|ps", Use: "list instances", Default: "--state active", Flags: append(newest, instanceListFlags()...)},
		{Typed: "ps @compose…", Use: "compose ps NAME…", Flags: same("-a|--all", "-q|--quiet", "--format=json")},
		{Typed: "volume ls|list", Use: "list volumes", Flags: append([]Flag{{Names: "-q|--quiet", Use: "--template {{.name}}"}}, listFlags()...)},
		{Typed: "volume create NAME", Use: "create volume NAME", Default: "--size 1GiB", Flags: same("--size=2MiB")},
		{Typed: "images NAME", Use: "show image NAME", Flags: outputFlags()},
		{Typed: "container logs|exec|cp ARG…", Use: "VERB ARG…"},

		{Typed: "inspect @instance…", Use: "show instance NAME…", Default: "--output json", Flags: inspect},
		{Typed: "inspect @service…, service inspect @service…", Use: "show service NAME…", Default: "--output json", Flags: inspect},
		{Typed: "inspect @job…", Use: "show job NAME…", Default: "--output json", Flags: inspect},
		{Typed: "inspect @volume…", Use: "show volume NAME…", Default: "--output json", Flags: inspect},
		{Typed: "inspect @image…", Use: "show image NAME…", Default: "--output json", Flags: inspect},
		{Typed: "inspect KIND NAME…, KIND inspect NAME…", Use: "show KIND NAME…", Default: "--output json", Flags: inspect},

		{Typed: "stop @instance…, container stop NAME…", Use: "stop instance NAME…", Default: "--wait", Flags: stop},
		{Typed: "stop @compose…", Use: "compose stop NAME…", Flags: same(grace)},
		{Typed: "stop @service…", Use: "scale NAME 0", Why: "to stop a service, scale it down, which deletes its instances"},
		{Typed: "stop @job…", Use: "stop job NAME…", Flags: change},
		{Typed: "start @instance…, container start NAME…", Use: "start instance NAME…", Default: "--wait", Flags: change},
		{Typed: "start @compose…", Use: "compose start NAME…"},
		{Typed: "start @service…", Use: "scale NAME COUNT", Why: "to start a service, scale it up"},
		{Typed: "start @job…", Use: "start job NAME…", Flags: change},
		{Typed: "restart @instance…, container restart NAME…", Use: "restart instance NAME…", Flags: stop},
		{Typed: "restart @compose…", Use: "compose restart NAME…", Flags: same(grace)},
		{Typed: "restart @service…", Use: "restart service NAME…", Default: "--wait", Flags: stop},
		{Typed: "kill @instance…, container kill NAME…", Use: "stop instance NAME…", Why: "ciao kills an instance only if it does not stop in time"},
		{Typed: "kill @compose…", Use: "compose kill NAME…", Flags: same("-s|--signal=HUP")},
		{Typed: "pause|suspend @instance…, container pause NAME…", Use: "stop instance NAME…", Why: noPause},
		{Typed: "pause|suspend @compose…", Use: "compose stop NAME…", Why: noPause},
		{Typed: "unpause|resume @instance…, container unpause NAME…", Use: "start instance NAME…", Why: noPause},
		{Typed: "unpause|resume @compose…", Use: "compose start NAME…", Why: noPause},
		{Typed: "wait @instance…, container wait NAME…", Use: "wait instance NAME…", Default: "--for stopped", Flags: same("--for=ready", "--timeout=1m")},
		{Typed: "update @instance, container update NAME", Use: "update instance NAME", Flags: append(same("--cpus|--vcpus=1"), Flag{Names: "-m|--memory=64m", Convert: memory})},
		{Typed: "port @compose PORT", Use: "compose port NAME PORT", Flags: same("--protocol=tcp")},
		{Typed: "port @instance", Use: "show instance NAME", Why: "the details of an instance include its ports"},
		{Typed: "port @service", Use: "show service NAME", Why: "the details of a service include its ports"},
		{Typed: "attach @instance, container attach NAME", Use: "logs --follow NAME", Why: noAttach},
		{Typed: "attach @compose", Use: "compose logs --follow NAME", Why: noAttach},

		{Typed: "delete -f|--filename|--file=@file", Use: "compose -f NAME down", Why: deletes},
		{Typed: "delete -f|--filename|--file=FILE", Why: "ciao deletes resources by name, as in `ciao delete service SERVICE`; " +
			"`ciao apply --dry-run -f FILE` lists those of the file"},
		{Typed: "rm|delete|remove|destroy @instance…", Use: "delete instance NAME…", Flags: append([]Flag{{Names: "-v|--volumes"}}, remove...), Why: deletes},
		{Typed: "rm|delete|remove|destroy @compose…", Use: "compose rm --stop NAME…", Flags: append(same("-f|--force", "-v|--volumes"), Flag{Names: "-s|--stop"}), Why: deletes},
		{Typed: "rm|delete|remove|destroy @service…, service rm|remove @service…", Use: "delete service NAME…", Flags: remove, Why: deletes},
		{Typed: "rm|delete|remove|destroy @job…", Use: "delete job NAME…", Flags: []Flag{force}, Why: deletes},
		{Typed: "rmi NAME…", Use: "delete image NAME…", Flags: []Flag{force}, Why: deletes},
		{Typed: "container prune ARG…", Why: deletes + "; `ciao list instances " + stopped + "` lists the instances that do not run, including VMs, " +
			"and `ciao delete instance --all " + stopped + "` deletes them"},
		{Typed: "KIND prune ARG…", Why: "ciao deletes KINDS only by name; see `ciao list KINDS`, and use `ciao delete KIND NAME`"},
		{Typed: "prune ARG…, system prune ARG…", Why: "ciao deletes resources only by name or filter; see `ciao list instances " + stopped +
			"`, `ciao list volumes` and `ciao list images`"},

		{Typed: "stats, container stats, top (instance)", Use: "top", Flags: append(outputFlags(), Flag{Names: "--no-stream"}, Flag{Names: "--no-trunc"})},
		{Typed: "stats NAME, top (instance) NAME", Use: "top --history hour --instance NAME", Flags: []Flag{{Names: "--no-stream"}}, Why: "ciao shows the usage of one instance over time"},
		{Typed: "top @instance, container top NAME", Use: "exec NAME ps", Why: "an instance lists its own processes"},
		{Typed: "top @compose", Use: "compose exec NAME ps", Why: "an instance lists its own processes"},
		{Typed: "info|cluster-info, system info, auth whoami", Use: "whoami", Flags: outputFlags()},
		{Typed: "system df", Use: "list quotas", Flags: outputFlags()},
		{Typed: "system events", Use: "list events --follow", Flags: outputFlags()},
		{Typed: "secret create NAME FILE", Use: "create secret NAME --file FILE"},
		{Typed: "login -u|--username=USER HOST", Use: "create login HOST --user USER --password-stdin", Why: "the cluster keeps registry logins for the whole tenant", Flags: []Flag{
			{Names: "--password-stdin"}, {Names: "-p|--password=x", Instead: "pass the password on standard input, with --password-stdin"},
		}},
		{Typed: "context show|inspect, config current-context|get-contexts|view, get|list|ls contexts", Use: "context list", Flags: outputFlags()},
		{Typed: "network|networks ARG…", Why: "ciao creates the networks of tenants and projects itself; `ciao list instances` shows addresses, " +
			"and `ciao list security-groups` what limits traffic"},
		{Typed: "tag ARG…, image tag ARG…", Why: "an uploaded image has one name, which `ciao update image IMAGE --name NAME` changes"},
		{Typed: "export ARG…, container export ARG…", Why: "`ciao cp INSTANCE:PATH DESTINATION` copies files out of an instance"},
		{Typed: "commit ARG…, container commit ARG…", Why: "ciao makes no images from instances; `ciao create snapshot --instance INSTANCE` saves their data"},
		{Typed: "swarm ARG…", Why: "a cluster is created with init and extended with join; see `ciao init --help`"},
		{Typed: "builder|save|history|search|rename|manifest|plugin|trust|checkpoint|system|stack ARG…", Why: noEquivalent},
	}
}
