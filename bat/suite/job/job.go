// Package job tests jobs and `ciao run`.
package job

import (
	"context"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "job", Summary: "workloads that run to their end", Tests: []bat.Test{{
		Name:        "Runs",
		Summary:     "Runs of a job follow each other on one volume, and `ciao run` returns a command's result.",
		Description: "With a quota of one instance, a job counts its runs on a named volume, twice. Then `ciao run` reads the volume and exits with code 3.",
		Expected:    "Both runs succeed and keep their logs. `ciao run` prints both lines, exits with code 3, and leaves nothing.",
		Run:         runs,
	}}}
}

func runs(ctx context.Context, t *bat.T) {
	tenant := t.Tenant(ctx)
	tenant.Limit(ctx, api.QuotaInstances, "1")
	tenant.Volume(ctx, api.CreateVolume{Name: "backups", SizeMiB: 8})
	workload := t.Cluster.Container("backup", `echo "run $CIAO_JOB_RUN" | tee -a /backups/list`)
	workload.Volumes = []api.VolumeSpec{{Volume: "backups", Target: "/backups"}}
	tenant.Workload(ctx, workload)
	_, err := tenant.API.CreateJob(ctx, "backup", api.PutJob{Workload: "backup", JobSpec: cluster.JobSpec{Timeout: cluster.Duration(10 * time.Minute)}})
	t.Need(err, "create a job")
	for range 2 {
		t.Ciao(ctx, tenant.ID, "start", "job", "backup", "--wait").Works(t, "run the job")
	}
	if log := tenant.Log(ctx, tenant.Get(ctx, "backup-1-1")); strings.TrimSpace(log) != "run 1" {
		t.Errorf("the log of the first run is %q", log)
	}

	said := t.Ciao(ctx, tenant.ID, "run", "--workload", "backup", "--", "sh", "-c", "cat /backups/list; exit 3")
	if said.Code != 3 || said.Out != "run 1\nrun 2\n" {
		t.Errorf("`ciao run` exited with code %d and printed %q: %s", said.Code, said.Out, said.Err)
	}
	if left := tenant.List(ctx); len(left) != 2 {
		t.Errorf("%d instances are left, want the two of the job", len(left))
	}
}
