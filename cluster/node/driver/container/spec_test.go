package container

import (
	"runtime"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

func TestCPULimitFitsTheMachine(t *testing.T) {
	var instance driver.Instance
	instance.Spec.Requirements.VCPUs = cluster.MaxVCPUs * cluster.VCPU
	if got, want := hostConfig(instance).NanoCPUs, int64(runtime.NumCPU())*1e9; got != want {
		t.Errorf("the limit is %d, want %d", got, want)
	}
}
