package project

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/internal/require"
)

// newWorktree returns a fixture whose project is a linked worktree of ~/main.
func newWorktree(t *testing.T) *fixture {
	require.Command(t, "git")
	f := newFixture(t, "")
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `cd; mv "my app" main; cd main; git init -q; git add .
git -c user.name=a -c user.email=a@example.com commit -qm first; git worktree add -qb fix "../my app"`)
	cmd.Env = []string{"HOME=" + f.home}
	require.NoError(t, cmd.Run())
	return f
}

func TestWorktreeInheritsTheAllowList(t *testing.T) {
	f := newWorktree(t)
	require.NoError(t, f.m.SaveSandbox(instance.Sandbox{Dir: f.home + "/main", DirID: "main", List: ccloudvm.Egress{"a.test"}}))
	f.write("main/.git/worktrees/my-app/gitdir", "the main checkout's guest can write this")
	f.edit("vm: {egress: any}")
	f.says(f.up(deny), "asked to remove")
	f.edit("")
	f.says(f.stopped().record().Spec.VM.Egress, "a.test")
}

func TestWorktreeGetsItsRepositoryOnlyWithConsent(t *testing.T) {
	require.QEMU(t)
	f := newWorktree(t)
	mounts := func(ask func([]string) error, want int) {
		t.Helper()
		f.says(f.up(ask), launched)
		f.says(len(f.record().Spec.VM.Mounts), fmt.Sprint(want))
	}
	mounts(deny, 1)
	f.stopped()
	mounts(deny, 2) // the consent is stored
	f.write("other/.git/worktrees/a/gitdir", f.home+"/a/.git\n")
	f.write("my app/.git", "gitdir: ../other/.git/worktrees/a\n")
	mounts(allow, 1)
}
