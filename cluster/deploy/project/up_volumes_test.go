package project

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
)

func TestAdviceToMoveToAGrantIsNotReworded(t *testing.T) {
	u := &upRun{project: noFiles(), before: &Project{}}
	u.project.Files.Services = []config.Service{{Name: "tv", Workload: "tv", Aliases: []string{"tv"}}}
	u.project.Files.Workloads = []config.Workload{{Name: "tv"}}
	u.specOf(0).Devices = []cluster.Device{{Grant: "video"}}
	if err := u.explain("tv", cluster.Diagnosis{Cause: cluster.CauseLocalData}); err != nil {
		t.Error(err)
	}
}
