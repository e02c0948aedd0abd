package workload

import (
	"context"
	"fmt"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster/api"
)

func configuration(ctx context.Context, t *bat.T) {
	tenant, sleeper := t.Tenant(ctx), t.Cluster.Sleeper("plain")
	tenant.Workload(ctx, sleeper) // provides the image
	file := t.File("web.yaml", fmt.Appendf(nil, `name: web
kind: container
image: %q
command: [sleep, 1h]
init: true
requirements: {vcpus: 0.1, memory_mib: 16}
env_file: %q
files: [{source: %q, target: /etc/web/web.conf, mode: 0640}]
`, sleeper.Image, t.File("web.env", []byte("export A='$HOME'\r\nB=workload\r\n")), t.File("web.conf", []byte("\xff\r\n"))))
	t.Ciao(ctx, tenant.ID, "create", "workload", file).Works(t, "create the workload")
	t.Ciao(ctx, tenant.ID, "create", "instance", "web", "--name", "web", "--env", "C=a,b=c",
		"--env-file", t.File("own.env", []byte("B=file\nC=file\n"))).Works(t, "create the instance")
	instance, err := tenant.API.Instance(ctx, "web")
	t.Need(err, "read the instance")
	tenant.Inside(ctx, tenant.Active(ctx, []api.Instance{instance})[0],
		bat.Step{Name: "the variables", Script: `[ "$A $B $C" = '$HOME file a,b=c' ]`},
		bat.Step{Name: "the file's content", Script: `[ "$(od -An -tx1 /etc/web/web.conf)" = " ff 0d 0a" ]`},
		bat.Step{Name: "the file's mode", Script: `[ "$(stat -c %a /etc/web/web.conf)" = 640 ]`})
}
