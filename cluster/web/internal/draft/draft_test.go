package draft

import (
	"archive/zip"
	"bytes"
	"fmt"
	"math/rand/v2"
	"mime/multipart"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/deploy/source"
	"github.com/ciaocloud/ciao/internal/require"
)

// files takes names and contents.
func files(version uint64, pairs ...string) source.Source {
	s := source.Source{BaseVersion: version}
	for i := 0; i < len(pairs); i += 2 {
		s.Put(pairs[i], []byte(pairs[i+1]))
	}
	return s
}

func expect(t *testing.T, d Draft, pairs ...string) {
	t.Helper()
	var got []string
	for _, f := range d.Source.Files {
		got = append(got, f.Name, string(f.Content))
	}
	if !slices.Equal(got, pairs) {
		t.Errorf("files are %q, want %q", got, pairs)
	}
}

// untouched returns what a browser sends for a draft's form.
func untouched(d Draft) Form {
	all := d.Entries()
	values := url.Values{"text": {all.Main.Text}, "env": {all.Env.Text}}
	for _, e := range all.Others {
		if e.Editable {
			values.Set("text:"+e.Key, e.Text)
		}
		if e.Held {
			values.Add("held", e.Key)
		}
	}
	for _, e := range all.Variables {
		values.Set("variable:"+e.Key, e.Text)
	}
	return Form{Values: values}
}

func TestUntouchedFilesStayExact(t *testing.T) {
	pairs := []string{"compose.yaml", "\xff\xfea\x00\r\x00\n\x00", "win.conf", "\ufeff\r\na\r\n", "mixed", "a\rb\r\nc\n", "logo", "\x89PNG\x00", "empty", ""}
	d := Of(files(1, pairs...))
	form := untouched(d)
	same, refusals := d.Edit(form)
	if expect(t, same, pairs...); len(refusals) > 0 || form.Values.Get("text") != "a\n" {
		t.Errorf("form %q, refusals %v", form.Values, refusals)
	}
	form.Values.Set("text:"+Key("win.conf"), "\nb\n")
	edited, _ := d.Edit(form)
	expect(t, d, pairs...)
	pairs[3] = "\ufeff\r\nb\r\n"
	expect(t, edited, pairs...)
}

func TestUploadsFindTheirPlace(t *testing.T) {
	upload := func(d Draft, triples ...string) Draft {
		var f Form
		for i := 0; i < len(triples); i += 3 {
			f.Uploads = append(f.Uploads, Upload{triples[i], triples[i+1], []byte(triples[i+2])})
		}
		d, _ = d.Edit(f)
		return d
	}
	empty := Of(source.Source{})
	d := upload(empty, "folder", "shop/html/a", "1", "folder", "shop/docker-compose.yml", "2", "folder", "shop/.env", "3")
	expect(t, d, "docker-compose.yml", "2", "html/a", "1", ".env", "3")
	expect(t, upload(d, "folder", "html/b", "4", "folder", "html/c/d", "5"), "docker-compose.yml", "2", ".env", "3", "html/b", "4", "html/c/d", "5")
	expect(t, upload(d, "folder:"+Key("html"), "dist/b", "4", "main", "x.yaml", "5", "env-file", "prod.env", "6", "upload:"+Key("conf/a"), "b", "7"),
		"docker-compose.yml", "5", ".env", "6", "html/b", "4", "conf/a", "7")
	expect(t, upload(empty, "main", "app.yaml", "1"), "app.yaml", "1")
}

func TestSecretsAreMaskedAndRestored(t *testing.T) {
	const env = "# keys\nTAG=1\nTOKEN=hush-1\nKEY=\"hush-2\nhush3==\"\n"
	base := files(1, "compose.yaml", "a", "key", cluster.Withheld)
	base.Variables = map[string]string{"PIN": cluster.Withheld}
	first := Form{Values: url.Values{"env": {env}, "new:" + Key("key"): {"hush-4"}, "variable:" + Key("PIN"): {"hush-5"},
		"add-path": {"new"}, "add-text": {"hush-6"}}}
	checked := files(1, "compose.yaml", "a", "key", cluster.Withheld, "new", cluster.Withheld, ".env", "# keys\nTAG=1\nTOKEN=<withheld>\nKEY=<withheld>\n")
	checked.Variables = base.Variables
	for name, kept := range map[string]source.Source{"checked": checked, "unreadable": {}} {
		t.Run(name, func(t *testing.T) {
			d, _ := Of(base).Edit(first)
			for range 2 {
				d = d.Show(kept)
				if shown := fmt.Sprint(d.Entries()); strings.Contains(shown, "hush") || !strings.Contains(shown, "TOKEN=<entered:3>") {
					t.Fatalf("the form has %s", shown)
				}
				form := untouched(d)
				form.Values.Set("env", form.Values.Get("env")+"MORE=2\n")
				if _, refusals := Of(base).Edit(form); len(refusals) < 6 {
					t.Errorf("without the draft, the refusals are only %v", refusals)
				}
				var refusals []source.Remark
				if d, refusals = d.Edit(form); len(refusals) > 0 {
					t.Fatal(refusals)
				}
			}
			expect(t, d, "compose.yaml", "a", "key", "hush-4", ".env", env+"MORE=2\nMORE=2\n", "new", "hush-6")
			if d.Source.Variables["PIN"] != "hush-5" {
				t.Error(d.Source.Variables)
			}
		})
	}
}

func TestFilesWithoutSecretsAreShownAfterAnyRefusal(t *testing.T) {
	d, _ := Of(source.Source{}).Edit(Form{Values: url.Values{"text": {"services: ["}, "env": {"TAG=1"}, "add-path": {"a.conf"}, "add-text": {"a"}}})
	if all := d.Show(source.Source{}).Entries(); all.Env.Text != "TAG=1" || all.Others[0].Text != "a" {
		t.Errorf("the form has %+v", all)
	}
}

func TestRebaseKeepsBothEdits(t *testing.T) {
	d := Of(files(1, "main", "1", "theirs", "1", "both", "1", "they-remove", "1", "i-remove", "1"))
	d.Source = files(1, "main", "mine", "theirs", "1", "both", "mine", "they-remove", "1")
	d = d.Rebase(files(2, "main", "1", "theirs", "2", "both", "2", "i-remove", "1", "added", "2"))
	if expect(t, d, "main", "mine", "theirs", "2", "both", "mine", "added", "2"); d.Source.BaseVersion != 2 {
		t.Errorf("base version %d", d.Source.BaseVersion)
	}
}

func TestRebaseMergesLines(t *testing.T) {
	d := Of(files(1, "main", "a\nb\nc\n"))
	d.Source = files(1, "main", "mine\nb\nc\n")
	expect(t, d.Rebase(files(2, "main", "a\nb\ntheirs\n")), "main", "mine\nb\ntheirs\n")
}

func TestPastedText(t *testing.T) {
	const manifest, project = "name: a\nworkloads: []\n", "services: {}\nvolumes: {}\n"
	chosen := []Upload{{"main", "other.yaml", []byte("chosen")}}
	d, refusals := Of(source.Source{}).Edit(Form{Values: url.Values{"text": {manifest}}, Uploads: chosen})
	if expect(t, d, "manifest.yaml", manifest); len(refusals) != 1 {
		t.Errorf("the refusals are %v", refusals)
	}
	d, _ = d.Show(d.Source).Edit(Form{Values: url.Values{"text": {project}}})
	expect(t, d, "compose.yaml", project)
	d, _ = d.Show(d.Source).Edit(Form{Values: url.Values{"text": {project}}, Uploads: chosen})
	expect(t, d, "compose.yaml", "chosen")
}

func TestReadFormIsBounded(t *testing.T) {
	read := func(limits Limits, cut int) (Form, error) {
		var body bytes.Buffer
		parts := multipart.NewWriter(&body)
		_ = parts.WriteField("before", "a\r\nb")
		for _, name := range []string{"", "top/.git/HEAD", "top/a", "top/b"} {
			file, _ := parts.CreateFormFile("folder", name)
			_, _ = file.Write([]byte("1\r\n4"))
		}
		_ = parts.WriteField("after", "c")
		_ = parts.Close()
		r := httptest.NewRequest("POST", "/", bytes.NewReader(body.Bytes()[:body.Len()-cut]))
		r.Header.Set("Content-Type", parts.FormDataContentType())
		return ReadForm(r, limits)
	}
	fits := Limits{Fields: 2, FieldBytes: 16, Files: 2, FileBytes: 8}
	for _, c := range []struct {
		limits Limits
		cut    int
		want   string
	}{
		{fits, 0, `after=c&before=a%0Ab [{"folder" "top/a" "1\r\n4"} {"folder" "top/b" "1\r\n4"}] "" false`},
		{Limits{2, 16, 1, 8}, 0, `after=c&before=a%0Ab [] "top/b" false`},
		{Limits{2, 16, 2, 7}, 0, `after=c&before=a%0Ab [] "top/b" false`},
		{Limits{1, 16, 2, 8}, 0, `before=a%0Ab [] "" true`},
		{Limits{2, 15, 2, 8}, 0, `before=a%0Ab [] "" true`},
		{fits, 70, `before=a%0Ab [] "" true`},
		{fits, 90, `before=a%0Ab [] "" true`},
	} {
		f, err := read(c.limits, c.cut)
		if got := fmt.Sprintf("%s %q %q %t", f.Values.Encode(), f.Uploads, f.Excess, err != nil); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestStoreIsBoundedAndFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Store[int]
		modest, random := Owner{"session", "modest", "0"}, rand.New(rand.NewPCG(1, 2))
		s.Put(modest, "id", 7, 1)
		for n := range 500 {
			owner := Owner{"other", strconv.Itoa(random.IntN(20)), strconv.Itoa(random.IntN(8))}
			s.Put(owner, strconv.Itoa(n), n, (1+random.IntN(12))<<20)
			used := map[string]int{}
			for _, k := range s.kept {
				used[""], used["user"+k.User], used["tenant"+k.Tenant] = used[""]+k.size, used["user"+k.User]+k.size, used["tenant"+k.Tenant]+k.size
			}
			if used[""] > MaxBytes || used["user"+owner.User] > MaxUserBytes || used["tenant"+owner.Tenant] > MaxTenantBytes {
				t.Fatal(used)
			}
		}
		for _, other := range []Owner{{"other", "modest", "0"}, {"session", "modest", "1"}} {
			if _, found := s.Get(other, "id"); found {
				t.Errorf("%v gets the value of %v", other, modest)
			}
		}
		time.Sleep(KeptFor - time.Minute)
		if value, _ := s.Get(modest, "id"); value != 7 {
			t.Error("others have displaced a small value")
		}
		time.Sleep(2 * time.Minute)
		if _, found := s.Get(modest, "id"); !found || len(s.kept) != 1 {
			t.Errorf("%d values are left; the used one: %t", len(s.kept), found)
		}
	})
}

func TestZipStaysInItsFolder(t *testing.T) {
	s := files(1, "compose.yaml", "", "/etc/app.conf", "", "../up", "", `..\up`, "")
	s.Name = "shop"
	packed, err := Zip(s, time.Now())
	require.NoError(t, err)
	archive, err := zip.NewReader(bytes.NewReader(packed), int64(len(packed)))
	require.NoError(t, err)
	for n, want := range []string{"shop/compose.yaml", "shop/_outside/etc/app.conf", "shop/_outside/up", "shop/.._up"} {
		if archive.File[n].Name != want {
			t.Errorf("%s, want %s", archive.File[n].Name, want)
		}
	}
}
