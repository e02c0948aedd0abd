package cli_test

import (
	"strings"
	"testing"
)

// TestCommandsOfOtherTools checks the hints for users who type the commands of other tools.
func TestCommandsOfOtherTools(t *testing.T) {
	parallel(t)
	nobody(t)
	for typed, want := range map[string]string{
		"ps -a": "list instances", "images": "list images", "get pods": "list instances", "get nodes -o wide": "list nodes", "get pod web": "show instance web",
		"get web": "show instance web", "describe pod web": "show instance web", "describe node n1": "show node n1", "inspect web": "show instance web",
		"rm web": "delete instance web", "rmi busybox": "delete image busybox", "stop web": "stop instance web", "kill web": "stop instance web",
		"start web db": "start instance web db", "restart web": "restart instance web", "run busybox": "run --image busybox", "run job web": "start job web", "launch tiny": "create instance tiny",
		"volume ls": "list volumes", "volume create data": "create volume data", "image rm web": "delete image web", "node ls": "list nodes", "list pods": "list instances",
		"delete pod web": "delete instance web", "remove instance web": "delete instance web", "attach web": "logs --follow web", "stats": "top",
		"job status web": "show job web", "node status": "list nodes", "drain n1": "evacuate n1", "ssh web": "exec -it web",
		"info": "list nodes", "namespaces": "list tenants", "show web": "show instance web", "events": "list events", "instance list": "list instances",
		"resume web": "start instance web", "pause web": "stop instance web", "list processes": "list instances", "list vms": "list instances", "get svc": "list services",
		"copy a web:/tmp": "cp a web:/tmp", "ui": "web", "dashboard": "web",
		"migrate db n2 --online": "move db --to n2", "migrate db qemu+ssh://n2/system --live": "move db --to NODE",
		"shell web": "exec -it web", "shell a.ciao": "shell < a.ciao", "start specs.json": "apply -f specs.json", "client --host h -p 8080": "shell --controller HOST:PORT",
	} {
		t.Run(typed, func(t *testing.T) { refuses(t, 2, strings.Fields(typed), "; use `ciao "+want+"`") })
	}
	for typed, want := range map[string]string{
		"stop instnace web": "did you mean instance?", "list pool5": "did you mean pools?", "edit instance web": "`ciao update instance web`",
		"list instances --namespace x": "use --tenant", "list instances -q": "use -f '{{.id}}'", "compose up --no-start": "--dry-run",
		"compose pause": "use `ciao compose stop`", "move db --target n2": "use --to",
	} {
		t.Run(typed, func(t *testing.T) { refuses(t, 2, strings.Fields(typed), want) })
	}
	if out := works(t, "version"); out != "ciao version 1.2.3\n" {
		t.Errorf("the version is %q", out)
	}
}
