package supply

//test:tier push

import (
	"bytes"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	"github.com/ciaocloud/ciao/internal/require"
)

func (f *fixture) built() *compose.Project {
	p := f.project("shop-web")
	b := compose.Build{Place: "compose.yaml:3", Service: "web", Image: "shop-web", Tag: "me/web", Context: "/src", Args: map[string]string{"A": "$(b) c"}}
	p.Builds = []compose.Build{b, b}
	return p
}

func TestBuilds(t *testing.T) {
	f := newFixture(t)
	f.yields("1")
	f.refuses(f.built(), Options{NoBuild: true}, "compose.yaml:3", "omit --no-build")
	f.up(f.built(), Options{DryRun: true}, "shop-web created")
	f.up(f.built(), Options{}, "shop-web created")
	want := "build --platform=linux/" + runtime.GOARCH +
		" --tag=ciao-compose:shop-web --tag=me/web --load --build-arg=A=$(b) c --label=ciao.build=shop-web -- /src\n"
	if calls := f.calls(); !strings.Contains(calls, want) || strings.Count(calls, "--platform") != 1 {
		t.Errorf("the calls lack one %q:\n%s", want, calls)
	}
	if f.up(f.built(), Options{}); f.calls() != "image inspect -- me/web\n" {
		t.Error("the second up did more than look at the tag")
	}
	f.yields("1")
	write(t, f.engine+"/image-me_web", inspected("the user's", runtime.GOARCH, "x"))
	f.up(f.built(), Options{Build: true})
	if calls := f.calls(); strings.Contains(calls, "save") || strings.Contains(calls, "--tag=me/web") {
		t.Errorf("an unchanged image was saved, or the user's tag moved:\n%s", calls)
	}

	_, err := f.c.PutService(t.Context(), "web", api.PutService{Workload: "web", Recipe: &api.CreateWorkload{Name: "web", Kind: cluster.KindContainer, Image: "shop-web"}})
	require.NoError(t, err)
	for _, version := range []string{"2", "3"} {
		f.yields(version)
		f.up(f.built(), Options{Build: true}, "shop-web changed")
		f.hasImages("shop-web", "shop-web.OLD") // the service still runs the first
	}
	f.yields("1")
	f.calls()
	if f.up(f.built(), Options{Build: true}, "shop-web changed"); strings.Contains(f.calls(), "save") {
		t.Error("the superseded upload was sent again")
	}
	f.hasImages("shop-web")

	require.NoError(t, os.Remove(f.engine+"/next"))
	f.refuses(f.built(), Options{Build: true}, "nothing was changed: compose.yaml:3: build service web: docker build failed")
}

func TestImageComesBeforeItsBuild(t *testing.T) {
	f := newFixture(t)
	project := func(tag string) *compose.Project {
		p := f.built()
		p.Builds = []compose.Build{{Service: "web", Image: "shop-web", Tag: tag, Context: "/src", Pull: cluster.PullMissing}}
		return p
	}
	up := func(tag string, options Options, ran string, changes ...string) {
		t.Helper()
		f.up(project(tag), options, changes...)
		var got []string
		for call := range strings.Lines(f.calls()) {
			if verb, _, found := strings.Cut(call, " --platform"); found && (verb == "pull" || verb == "build") {
				got = append(got, verb)
			}
		}
		if strings.Join(got, " ") != ran {
			t.Errorf("%s with %+v: ran %q, want %q", tag, options, got, ran)
		}
	}
	f.yields("1")
	up("me/web:1", Options{NoBuild: true}, "pull", "shop-web created")
	up("me/web:1", Options{}, "")
	f.yields("2")
	up("me/web:1", Options{Pull: true}, "pull", "shop-web changed")

	write(t, f.engine+"/offline", "")
	up("me/web:1", Options{Pull: true}, "pull")
	f.yields("3")
	f.refuses(project("me/web:3"), Options{NoBuild: true}, "omit --no-build")
	f.calls()
	up("me/web:3", Options{}, "pull build", "shop-web changed")
	f.yields("4")
	write(t, f.engine+"/image-me_web_4", inspected("the user's", runtime.GOARCH, "4"))
	up("me/web:4", Options{}, "", "shop-web changed")
	f.yields("5")
	up("me/web:4", Options{Build: true}, "build", "shop-web changed")

	t.Setenv("PATH", t.TempDir())
	p := project("me/web:6")
	if f.up(p, Options{}); p.Files.Workloads[0].Spec.Image != "me/web:6" {
		t.Errorf("without Docker, the image is %s", p.Files.Workloads[0].Spec.Image)
	}
}

func TestBuildsWithoutDocker(t *testing.T) {
	f := newFixture(t)
	t.Setenv("PATH", t.TempDir())
	f.refuses(f.built(), Options{}, "`ciao create image shop-web FILE`")
	archive := archiveOf(t, "by hand")
	image, err := f.c.CreateImage(t.Context(), api.CreateImage{Name: "shop-web", Bytes: int64(len(archive))})
	require.NoError(t, err)
	_, err = f.c.UploadImage(t.Context(), image.ID, 0, bytes.NewReader(archive))
	require.NoError(t, err)
	f.up(f.built(), Options{})

	f.yields("1")
	f.refuses(f.built(), Options{Build: true}, "belongs to no project", "--take-over")
	f.up(f.built(), Options{Build: true, TakeOver: true}, "shop-web changed")
	for all, want := range []string{"", "shop-web"} {
		if deleted, err := Collect(t.Context(), f.c, "shop", all == 1); err != nil || strings.Join(deleted, " ") != want {
			t.Errorf("down deleted %q, want %q; %v", deleted, want, err)
		}
	}
	f.hasImages("shop-web.OLD") // the user's upload
}

func TestInterruptedUploads(t *testing.T) {
	for name, resumes := range map[string]bool{"same bytes": true, "other bytes": false} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.yields("1")
			s, err := Prepare(t.Context(), f.c, f.built(), Options{})
			require.NoError(t, err)
			s.Close()
			request := s.Assumed.Images[0]
			request.Name = s.uploads[0].versionName()
			begun, err := f.c.CreateImage(t.Context(), request)
			require.NoError(t, err)
			_, err = f.c.UploadImage(t.Context(), begun.ID, 0, bytes.NewReader(archiveOf(t, "1")[:1000]))
			require.NoError(t, err)
			if !resumes {
				write(t, f.engine+"/archive", string(archiveOf(t, "saved again")))
			}
			f.up(f.built(), Options{}, "shop-web created")
			f.hasImages("shop-web")
			if image, _ := f.c.Image(t.Context(), "shop-web"); (image.ID == begun.ID) != resumes {
				t.Errorf("the image is %s, and the interrupted one %s", image.ID, begun.ID)
			}
		})
	}
}

func TestRebuiltTagsOfUploads(t *testing.T) {
	f := newFixture(t)
	p := f.built()
	p.Builds[0].Pull = cluster.PullMissing
	p.Builds = p.Builds[:1]
	tag := func(version string) { write(t, f.engine+"/image-me_web", inspected(version, runtime.GOARCH, version)) }
	f.yields("built")
	tag("1")
	f.up(p, Options{}, "shop-web created")
	f.up(p, Options{})
	tag("2")
	f.up(p, Options{DryRun: true}, "shop-web changed")
	f.up(p, Options{}, "shop-web changed")
	f.up(p, Options{Build: true}, "shop-web changed")
	f.up(p, Options{}) // the tag is older than the build
	tag("1")
	f.up(p, Options{}, "shop-web changed")
}

func TestSentImages(t *testing.T) {
	f := newFixture(t)
	f.yields("1")
	const db, cache = "r.example:5000/db:1", "cache:2"
	p := f.project(db, db)
	if f.up(p, Options{}); p.Files.Workloads[0].Spec.Image != db || f.calls() != "" {
		t.Error("an image was sent without the flag")
	}
	write(t, f.engine+"/image-r.example_5000_db_1", inspected("the user's", "riscv64", "x"))
	write(t, f.engine+"/manifest", `[{"Descriptor": {"digest": "sha256:a", "platform": {"os": "linux", "architecture": "riscv64"}}},
		{"Descriptor": {"digest": "sha256:b", "platform": {"os": "linux", "architecture": "`+runtime.GOARCH+`"}}}]`)
	f.up(p, Options{SendImages: true}, sentName("shop", db)+" created")
	if calls := f.calls(); !strings.Contains(calls, "-- r.example:5000/db@sha256:b\n") || strings.Count(calls, "pull") != 1 {
		t.Errorf("the other platform's image was not pulled once by digest:\n%s", calls)
	}
	p = f.project(db, db)
	if f.up(p, Options{}); p.Files.Workloads[1].Spec.Image != sentName("shop", db) || strings.Contains(f.calls(), "pull") {
		t.Errorf("without the flag, the image is %s", p.Files.Workloads[1].Spec.Image)
	}
	p = f.project(cache)
	p.Inactive = []string{"shop-db"}
	f.up(p, Options{}, sentName("shop", cache)+" created")
	f.hasImages(sentName("shop", cache), sentName("shop", db))
	if left, _ := filepath.Glob(f.engine + "/image-*"); len(left) != 1 || filepath.Base(left[0]) != "image-r.example_5000_db_1" {
		t.Errorf("the engine has %q, want only the image that the user had", left)
	}
	f.up(f.project(cache), Options{})
	f.hasImages(sentName("shop", cache))
}

// The containerd image store describes a foreign variant only if it is asked for it.
func TestSentImageOfAMultiPlatformStore(t *testing.T) {
	f := newFixture(t)
	f.yields("1")
	write(t, f.engine+"/image-db_1", inspected("index", "", ""))
	write(t, f.engine+"/variant", inspected("manifest", runtime.GOARCH, "x"))
	f.up(f.project("db:1"), Options{SendImages: true}, sentName("shop", "db:1")+" created")
	if calls := f.calls(); !strings.Contains(calls, "save --platform=linux/"+runtime.GOARCH+" -- index\n") || strings.Contains(calls, "pull") {
		t.Errorf("the local variant was not saved:\n%s", calls)
	}
}

func TestFolders(t *testing.T) {
	f := newFixture(t)
	site, data := t.TempDir(), t.TempDir()
	project := func() *compose.Project {
		p := f.project("nginx:1")
		p.Folders = []compose.Folder{{Source: site, Image: "shop-site"}, {Source: data, Image: "shop-data", Volume: "shop-data"}}
		return p
	}
	page := write(t, site+"/index.html", "one")
	write(t, data+"/rows", strings.Repeat("x", 1<<20))
	p := project()
	s, err := Prepare(t.Context(), f.c, p, Options{})
	require.NoError(t, err)
	require.NoError(t, s.Send(t.Context()))
	v := p.Files.Volumes[0]
	_, err = f.c.CreateVolume(t.Context(), api.CreateVolume{Name: v.Name, Image: v.Image, SizeMiB: v.SizeMiB})
	require.NoError(t, err)
	require.NoError(t, s.Collect(t.Context()))
	_, err = Collect(t.Context(), f.c, "shop", false)
	require.NoError(t, err)
	f.hasImages("shop-data", "shop-site") // no node has filled the volume

	require.NoError(t, os.RemoveAll(data))
	require.NoError(t, os.Chtimes(page, time.Time{}, time.Unix(1e9, 0)))
	f.up(project(), Options{})
	write(t, page, "two")
	f.up(project(), Options{}, "shop-site changed")
	f.hasImages("shop-data", "shop-site")
}

func TestRollbackOfBuild(t *testing.T) {
	f := newFixture(t)
	f.yields("1")
	f.up(f.built(), Options{}, "shop-web created")
	first, err := f.c.Image(t.Context(), "shop-web")
	require.NoError(t, err)
	f.yields("2")
	_, err = Build(t.Context(), f.c, f.built(), Options{})
	require.NoError(t, err)
	f.calls()

	f.refuses(f.built(), Options{Rollback: &api.SourceVersion{Version: 7, Images: map[string]string{"shop-web": "gone"}}}, "shop-web of version 7 has been deleted")
	s, err := Prepare(t.Context(), f.c, f.built(), Options{Rollback: &api.SourceVersion{Images: map[string]string{"shop-web": first.ID}}})
	require.NoError(t, err)
	require.NoError(t, s.Send(t.Context()))
	if now, err := f.c.Image(t.Context(), "shop-web"); err != nil || now.ID != first.ID {
		t.Errorf("the image is %+v, %v", now, err)
	}
	if f.up(f.built(), Options{}); !strings.Contains(f.said.String(), "keeps the earlier image") || strings.Contains(f.calls(), "build") {
		t.Errorf("a plain up has built the image, or says only:\n%s", &f.said)
	}
}

func TestSecrets(t *testing.T) {
	f := newFixture(t)
	project := func(name, value string) *compose.Project {
		p := f.project("db:1")
		p.Files.Name, p.Secrets = name, []compose.Secret{{Place: "compose.yaml:9", Name: "a-b-c", Value: []byte(value)}}
		return p
	}
	f.refuses(project("a", ""), Options{}, "compose.yaml:9: secret a-b-c", "is empty")
	f.up(project("a", "one"), Options{}, "a-b-c created")
	f.up(project("a", "one"), Options{})
	f.up(project("a", "two"), Options{DryRun: true}, "a-b-c changed")
	f.up(project("a", "two"), Options{}, "a-b-c changed")
	other := project("a-b", "two")
	other.Externals = []compose.External{{Kind: "volume", Name: "old"}}
	f.refuses(other, Options{}, "belongs to project a;", "`ciao create volume old --size 1GiB`")
	f.up(project("a-b", "two"), Options{TakeOver: true}, "a-b-c changed")
	if s, err := f.c.Secret(t.Context(), "a-b-c"); err != nil || s.Version != 2 || s.Project != "a-b" {
		t.Errorf("the secret is %+v, %v", s, err)
	}
}

// TestRealDocker holds the arguments and the parsing of its output to the real program.
func TestRealDocker(t *testing.T) {
	require.Docker(t)
	f := newFixture(t)
	name, context := "shop-"+strings.ToLower(rand.Text()), t.TempDir()
	tag := "ciao-test/" + name
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", tag, imagearchive.BuildRepository+":"+name).Run() })
	write(t, context+"/file", name)
	project := func(image string) *compose.Project {
		p := f.project(image)
		p.Builds = []compose.Build{{Image: name, Tag: tag, Context: context, Inline: "FROM scratch\nCOPY file /\n"}}
		return p
	}
	f.up(project(name), Options{}, name+" created")
	d := &docker{machine: machine.Local()}
	labelled, err := d.inspect(t.Context(), tag)
	require.NoError(t, err)
	if labels, _ := labelled.Config["Labels"].(map[string]any); labels[imagearchive.BuildLabel] != name {
		t.Errorf("the labels of the build are %v", labels)
	}
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", tag+":plain").Run() })
	d.chooseBuilder(t.Context()) // the legacy builder has other defaults
	require.NoError(t, d.show(t.Context(), strings.NewReader(project(name).Builds[0].Inline), "build", "--tag="+tag+":plain", "--file=-", context))
	if plain, err := d.inspect(t.Context(), tag+":plain"); err != nil || plain.fingerprint() != labelled.fingerprint() {
		t.Errorf("the label changes the fingerprint (%v):\n%v\n%v", err, plain, labelled)
	}
	f.up(project(tag), Options{Build: true, SendImages: true}, sentName("shop", tag)+" created")
}

func TestUploadKeepsImagesAndNeverRunsDocker(t *testing.T) {
	f := newFixture(t)
	f.yields("1")
	upload, err := machine.NewUpload("/shop", "/home", nil)
	require.NoError(t, err)
	uploaded := func(p *compose.Project) *compose.Project {
		p.Machine = upload
		return p
	}
	f.up(f.built(), Options{}, "shop-web created")
	f.calls()
	always := uploaded(f.built())
	always.Builds[0].Always = true
	if f.up(always, Options{}); f.calls() != "" {
		t.Error("Docker has run for a build")
	}
	f.up(f.project("db:1"), Options{SendImages: true}, sentName("shop", "db:1")+" created")
	f.calls()
	f.up(uploaded(f.project("db:1")), Options{})
	if f.refuses(uploaded(f.project("db:2")), Options{}, "`ciao compose -p shop up`"); f.calls() != "" {
		t.Error("Docker has run for an image")
	}
}
