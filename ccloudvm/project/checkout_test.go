package project

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/create"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

func newCheckout(t *testing.T) *fixture {
	require.QEMU(t)
	f := newFixture(t, "")
	f.m.Caller.WorkDir = f.home + "/checkout"
	f.write("checkout/"+File, "version: 1\ninherits: ciao\nvm: {mem_mib: 512, cpus: 1}\n")
	f.write("checkout/go.mod", "module github.com/ciaocloud/ciao\n")
	return f
}

func TestUpUsesTheVMOfCreateCiao(t *testing.T) {
	f := newCheckout(t)
	req := state.CreateRequest{Workload: "ciao", Accelerator: "tcg", Keep: true, Overrides: state.Overrides{MemMiB: 600, CPUs: 1}}
	_, err := create.Instance(t.Context(), f.m, req, nil)
	f.says(fmt.Sprint(err), launched)
	f.says(f.up(deny), "create --resume ciao")
	require.NoError(t, f.m.Amend(t.Context(), "ciao", func(r *state.Record) { r.Complete, r.Failure = true, "" }))
	if names, err := f.project().Names(); !slices.Equal(names, []string{"ciao"}) {
		t.Errorf("before up, the project has %v, %v", names, err)
	}
	for range 2 {
		if said := f.up(deny); strings.Contains(said, "warning") || !strings.Contains(said, launched) {
			t.Errorf("up said: %s", said)
		}
	}
	if names, _ := f.m.Layout.Names(); len(names) != 1 || f.project().vm("").Spec.VM.MemMiB != 600 {
		t.Errorf("the VMs are %v, want only ciao, with its own size", names)
	}
}

func TestCreateCiaoAfterUpNeedsAName(t *testing.T) {
	f := newCheckout(t)
	f.says(f.up(deny), launched)
	err := CheckUnnamed(t.Context(), f.m, state.CreateRequest{Workload: "ciao"}, "ccloudvm")
	if !errors.Is(err, ccloudvm.ErrExists) || !strings.Contains(err.Error(), "the VM ciao:") {
		t.Errorf("without a name: %v", err)
	}
	require.NoError(t, CheckUnnamed(t.Context(), f.m, state.CreateRequest{Workload: "ciao", Name: "second"}, "ccloudvm"))
}
