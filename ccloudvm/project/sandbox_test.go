package project

import (
	"os"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestFileCannotWidenItsAllowList(t *testing.T) {
	const narrow = "vm: {egress: b.a.test}"
	f := newFixture(t, "vm: {egress: ['*.a.test']}").stopped()
	f.edit("vm: {egress: b.a.test, mem_mib: 16000000}")
	f.says(f.up(deny), "use a smaller")
	f.says(f.record().Spec.VM.Egress, "b.a.test")
	tryEdits := func() {
		for text, want := range map[string]string{
			"":                               "asked to remove the egress allow-list",
			"project: {machines: {new: {}}}": "asked to remove the egress allow-list",
			"vm: {egress: ['*.a.test']}":     `asked to add "*.a.test"`,
			"vm: {egress: }":                 File + ":2:",
			"vm: {egress: 'http://a.test'}":  File + ":2:14",
			narrow + "\nproject: {machines: {a: {}, b: {vm: {egress: any}}}}": "the same allow-list",
		} {
			f.edit(text)
			f.says(f.up(deny), want)
		}
		f.write("my app/sub/"+File, "version: 1\n")
		f.resolves("my app/sub", "", "has no VM")
		f.says(f.up(deny), "asked to remove")
		f.m.Caller.WorkDir = f.home + "/my app"
	}
	tryEdits()
	_, err := f.m.Edit(t.Context(), "my-app", state.Overrides{Egress: ccloudvm.Egress{"mine.test"}}, instance.Removal{})
	require.NoError(t, err)
	require.NoError(t, f.m.Delete(t.Context(), "my-app"))
	tryEdits()

	if f.project().id != f.project().Dir { // moves are recognized
		require.NoError(t, os.Rename(f.home+"/my app", f.home+"/moved"))
		f.write("moved/"+File, "version: 1\n")
		f.resolves("moved", "", "has no VM")
		f.says(f.up(deny), "asked to remove")
		f.m.Caller.WorkDir = f.home + "/my app"
	}
	f.edit(narrow)
	f.says(f.stopped().record().Spec.VM.Egress, "mine.test")
	f.edit("vm: {egress: []}")
	f.says(f.up(deny), launched)
	f.says(f.record().Spec.VM.Egress, "none")
	f.says(f.record().Version, "5")
}
