package cli_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/internal/require"
)

const withVolumes = `name: shop
volumes:
- {name: data, size_mib: 8}
- {name: mine, size_mib: 8}
workloads:
- {name: db, kind: container, image: db, volumes: [{volume: data, target: /a}, {volume: mine, target: /b}, {size_mib: 1, target: /c}]}
services:
- {name: db, workload: db, update: {stable: 0s}}
`

func TestApplyVolumes(t *testing.T) {
	parallel(t)
	a := apiservertest.NewCluster(t)
	become(t, a)
	expect := func(got []string, want ...string) {
		t.Helper()
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("(-want +got): %s", diff)
		}
	}
	volumes := func() []string {
		return strings.Fields(works(t, "list", "volumes", "-f", `{{.Name}},{{.SizeMiB}},{{or .Project ""}}`))
	}
	works(t, "create", "volume", "mine", "--size", "10MiB")
	refuses(t, 2, []string{"apply", "-f", file(t, "volumes: [{name: data}]")}, "size_mib", "is required")
	refuses(t, 3, []string{"apply", "-f", file(t, "volumes:\n- {name: a, size_mib: 1}\n- {name: b, image: none}")}, "nothing was changed", "line 3", "none")
	expect(changes(t, "-f", file(t, withVolumes), "--dry-run"), "volume data missing", "workload db missing", "service db missing 1 would start")
	expect(volumes(), "mine,10,")
	works(t, "apply", "-f", file(t, withVolumes), "--wait")
	expect(changes(t, "-f", file(t, strings.ReplaceAll(withVolumes, "8", "7"))))
	refuses(t, 2, []string{"apply", "-f", file(t, "volumes: [{name: a, size_mib: 1, storage: ceph}]")}, "line 1", "has no Ceph")
	for _, shown := range [][]string{{"show", "project", "shop"}, {"show", "service", "db"}, {"show", "instance", "db-1"}} {
		if out := works(t, shown...); !strings.Contains(out, "is lost for good: volume data, volume db-1-c, volume mine") {
			t.Errorf("%v does not say what the death of the node would cost:\n%s", shown, out)
		}
	}
	elsewhere := ciao(t, "apply", "-f", file(t, strings.Replace(withVolumes, "size_mib: 8", "size_mib: 8, storage: ceph", 1)))
	if elsewhere.code != 0 || strings.Count(elsewhere.err, "`ciao move --volume data --storage ceph`") != 1 {
		t.Errorf("another storage: exit code %d, and %q", elsewhere.code, elsewhere.err)
	}
	works(t, "apply", "-f", file(t, "name: shop\nservices: []"), "--prune", "--wait")
	expect(volumes(), "data,8,shop", "db-1-c,1,shop", "mine,10,")

	other := strings.Replace(withVolumes, "shop", "blog", 1)
	expect(changes(t, "-f", file(t, "name: blog\nvolumes: [{name: data, size_mib: 1, any_project: true}]")))
	refuses(t, 4, []string{"apply", "-f", file(t, other)}, "line 3", "belongs to project shop", "--take-over")
	works(t, "apply", "-f", file(t, other), "--take-over", "--wait")
	a.Until("the volumes are taken over", func() bool { return strings.Join(volumes(), " ") == "data,8,blog db-1-c,1,blog mine,10," })
}

func TestNewContentOfAnEphemeralVolumeIsARevision(t *testing.T) {
	parallel(t)
	require.Root(t) // the node unpacks files of root
	a := apiservertest.NewCluster(t)
	become(t, a)
	for _, name := range []string{"site", "next"} {
		works(t, "create", "image", name, file(t, string(archivetest.Files{name: nil}.Tar(t))), "--format", "tar")
	}
	manifest := file(t, `workloads: [{name: web, kind: container, image: web, stop_grace: 0s, volumes: [{image: site, target: /srv, ephemeral: true}]}]
services: [{name: web, workload: web, update: {stable: 0s}}]`)
	copies := func(image string) {
		t.Helper()
		a.Until("the volume is a copy of "+image, func() bool { return works(t, "list", "volumes", "-f", "{{.Image}}") == image+"\n" })
	}
	works(t, "apply", "-f", manifest, "--wait")
	works(t, "update", "image", "next", "--name", "site", "--former", "old")
	works(t, "delete", "instance", "web-1")
	copies("old")
	if got := changes(t, "-f", manifest, "--wait"); len(got) != 1 || got[0] != "service web changed volumes 1 will be replaced" {
		t.Errorf("apply says %q", got)
	}
	copies("site")
	refuses(t, 4, []string{"delete", "image", "old"}, "revision of service web")
	works(t, "rollback", "service", "web", "--wait")
	copies("old")
}
