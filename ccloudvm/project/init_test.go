package project

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestInitWritesAFileThatNeedsNoConsent(t *testing.T) {
	for _, devContainer := range []bool{false, true} {
		f := newFixture(t, "")
		f.says(fmt.Sprint(Init(f.m, false)), "already exists")
		f.write("new/package.json", "{}")
		f.write("new/.devcontainer.json", "{}")
		f.m.Caller.WorkDir = f.home + "/new"
		_, err := Init(f.m, devContainer)
		require.NoError(t, err)
		machines, err := f.project().load(t.Context(), deny)
		require.NoError(t, err)
		f.says(machines[0].link.Applied.Tools.List(), "node@")
		f.says(machines[0].DevContainer != "", fmt.Sprint(devContainer))
	}
}

func TestWhichDirectoryIsAProjectWithoutAFile(t *testing.T) {
	f := newFixture(t, "")
	for _, file := range []string{".git/HEAD", "repo/.git/HEAD", "repo/web/package.json", "generated/manage.py"} {
		f.write(file, "{}")
	}
	for dir, want := range map[string]string{"repo/web": "~/repo ", "generated": "~/generated ", "outside": "<nil>"} {
		f.m.Caller.WorkDir = f.home + "/" + dir
		f.says(f.project(), want)
	}
}

func TestProjectWithoutAFileFollowsItsRepository(t *testing.T) {
	f := newFixture(t, "")
	require.NoError(t, os.Remove(f.home+"/my app/"+File))
	f.write("my app/compose.yaml", "services: {db: {image: postgres, volumes: ['./data:/data']}}")
	if said := f.stopped().up(deny); strings.Contains(said, "inherits") {
		t.Errorf("an unchanged file is printed again: %s", said)
	}
	require.NoError(t, f.m.Amend(t.Context(), "my-app", func(r *state.Record) { r.Project.Localhost[3000] = 3001 }))
	f.write("my app/.nvmrc", "v22\r\n")
	f.write("my app/package.json", "{}")
	f.write("my app/data/stray", "it must not hide the database")
	f.says(f.up(deny), `node: "22"`)
	r := f.record()
	f.says(fmt.Sprint(r.Version, r.Spec.Tools, r.Project.Pending, GuestOnly(r), r.Project.Localhost), "7 map[node:22] true [data node_modules] map[3000:3001]")
	require.NoError(t, os.RemoveAll(f.home+"/my app"))
	f.says(fmt.Sprint(f.m.List(t.Context())), `its directory "~/my app" is gone`)
	f.says(fmt.Sprint(f.m.Enter(t.Context(), "my-app")), "run `ccloudvm up` where it is now")
}

func TestRepositoryWithoutAVMDoesNotUseThatOfAnother(t *testing.T) {
	f := newFixture(t, "")
	require.NoError(t, os.Remove(f.home+"/my app/"+File))
	f.write("my app/package.json", "{}")
	f.stopped().write("other/.git/HEAD", "")
	for dir, want := range map[string]string{"other": "~/other has no VM", "outside": "<nil>"} {
		f.m.Caller.WorkDir = f.home + "/" + dir
		_, err := Resolve(f.m, "")
		f.says(fmt.Sprint(err), want)
	}
}

func TestDeletedFileIsNotReplacedByDetection(t *testing.T) {
	f := newFixture(t, "project: {guest_only: [data]}").stopped()
	require.NoError(t, os.Remove(f.home+"/my app/"+File))
	f.says(f.up(deny), "restore it")
}
