package instance

import (
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// TestProgramsStayBehind: a mount in the folder of an instance does not outlive the folder's name.
func TestProgramsStayBehind(t *testing.T) {
	programs, source := ccloudvm.Mount{Tag: ccloudvm.ProgramsTag, Path: "/instances/a/programs"}, ccloudvm.Mount{Tag: "src", Path: "/src"}
	r := state.Record{Shares: []ccloudvm.Share{{Mount: programs}, {Mount: source}}}
	r.Spec.VM.Mounts = []ccloudvm.Mount{programs, source}
	withoutPrograms(&r)
	if len(r.Shares) != 1 || r.Shares[0].Mount != source || len(r.Spec.VM.Mounts) != 1 || r.Spec.VM.Mounts[0] != source {
		t.Errorf("left are %v and %v, want %v", r.Spec.VM.Mounts, r.Shares, source)
	}
}
