package container

import (
	"testing"
	"time"
)

func TestKilledForMemory(t *testing.T) {
	const log = "<4>[  99.900000] tail invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0\n" +
		"<6>[ 100.000000] oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),cpuset=docker-abc1.scope,mems_allowed=0," +
		"oom_memcg=/system.slice/docker-abc1.scope,task_memcg=/system.slice/docker-abc1.scope,task=tail,pid=9159,uid=0\n" +
		"<6>[ 101.000000] oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),cpuset=docker-def2.scope,mems_allowed=0," +
		"oom_memcg=/system.slice,task_memcg=/system.slice/docker-def2.scope,task=tail,pid=9160,uid=0\n"
	for name, test := range map[string]struct {
		container string
		started   time.Duration
		want      bool
	}{
		"in this run":             {"abc1", 90 * time.Second, true},
		"in an earlier run":       {"abc1", 110 * time.Second, false},
		"for another's limit":     {"def2", 90 * time.Second, false},
		"nothing is said of this": {"0123", 90 * time.Second, false},
	} {
		if got := killedForMemory(log, test.container, test.started); got != test.want {
			t.Errorf("%s: %t, want %t", name, got, test.want)
		}
	}
}
