package edits_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/edits"
	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
	"github.com/ciaocloud/ciao/cluster/node/data/folder"
	"github.com/ciaocloud/ciao/internal/require"
)

// desk is a user's folder, and a volume that a node's own code serves.
type desk struct {
	*testing.T
	local, volume string
	created       time.Time
	covered       []string
	shareable     bool
	cutAfter      int64  // bytes of content after which the next transfer breaks, if positive
	beforeChanges func() // runs once, between a comparison and its changes
}

// newDesk runs a script in a new folder, and fills a volume with the result.
func newDesk(t *testing.T, script string) *desk {
	require.Command(t, "git")
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", filepath.Join(t.TempDir(), "config"))
	d := &desk{T: t, local: t.TempDir(), volume: filepath.Join(t.TempDir(), "files")}
	t.Setenv("GIT_CEILING_DIRECTORIES", filepath.Dir(d.local))
	require.NoError(t, os.WriteFile(os.Getenv("GIT_CONFIG_GLOBAL"), []byte("[user]\nname = test\nemail = test@example.com\n[protocol \"file\"]\nallow = always\n"), 0o600))
	d.user(script + "\ncp -a . " + d.volume + "; rm -rf " + d.volume + "/.git")
	require.NoError(t, folder.RecordAll(t.Context(), d.volume))
	d.created = time.Now()
	return d
}

func (d *desk) shell(directory, script string) string {
	d.Helper()
	command := exec.CommandContext(d.Context(), "sh", "-ec", "commit() { git add -A; git commit -qm x --allow-empty; }\n"+script)
	command.Dir = directory
	said, err := command.CombinedOutput()
	if err != nil {
		d.Fatalf("%s: %v\n%s", script, err, said)
	}
	return string(said)
}

func (d *desk) user(script string) string { d.Helper(); return d.shell(d.local, script) }
func (d *desk) service(script string)     { d.Helper(); d.shell(d.volume, script) }

var errCut = errors.New("the connection broke")

func (d *desk) SyncVolume(ctx context.Context, _ string, input io.Reader, output io.Writer) error {
	var request foldersync.Request
	if err := foldersync.Decode(input, &request); err != nil {
		return err
	}
	cut := len(request.Changes) > 0 && d.cutAfter > 0
	if cut {
		input, d.cutAfter = io.LimitReader(input, d.cutAfter), 0
	}
	if do := d.beforeChanges; do != nil && len(request.Changes) > 0 {
		d.beforeChanges = nil
		do()
	}
	response, err := folder.Serve(ctx, d.volume, nil, request, input)
	if err != nil && cut {
		return errCut
	} else if err != nil {
		return err
	}
	data, err := foldersync.Encode(response)
	_, _ = output.Write(data)
	return err
}

func (d *desk) try(request edits.Request) (edits.Result, error) {
	written := compose.WrittenPath{
		Volume: "code", Folder: cluster.VolumeFolder{Path: d.local}, Source: "src", Covered: d.covered, Shareable: d.shareable,
		Views: []compose.View{{Service: "web", Target: "/app"}},
	}
	return edits.New(d, machine.Local(), written, api.Volume{ID: d.volume, Image: "fill", Created: d.created}).Send(d.Context(), request)
}

func (d *desk) send(request edits.Request) edits.Result {
	d.Helper()
	result, err := d.try(request)
	require.NoError(d, err)
	return result
}

// moveTo makes a shallow clone on another machine the user's folder.
func (d *desk) moveTo() {
	clone := d.TempDir()
	d.user("git clone -q --depth 1 file://$PWD " + clone)
	d.local = clone
	d.Setenv("XDG_CACHE_HOME", d.TempDir())
}

// contents returns the files of a directory, with an arrow for a link and a star for a program.
func contents(t *testing.T, root string) map[string]string {
	all := map[string]string{}
	require.NoError(t, filepath.Walk(root, func(file string, info fs.FileInfo, err error) error {
		name, _ := filepath.Rel(root, file)
		switch {
		case err != nil:
			return err
		case info.Name() == ".git" && info.IsDir():
			return fs.SkipDir
		case info.IsDir() || strings.HasPrefix(info.Name(), ".git"):
		case info.Mode()&fs.ModeSymlink != 0:
			target, _ := os.Readlink(file)
			all[name] = "->" + target
		default:
			text, _ := os.ReadFile(file)
			all[name] = strings.TrimSpace(string(text)) + strings.Repeat("*", int(info.Mode()>>6&1))
		}
		return nil
	}))
	return all
}

func (d *desk) listing(root string) string {
	var words []string
	for name, text := range contents(d.T, root) {
		words = append(words, name+"="+text)
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

func TestSend(t *testing.T) {
	const (
		plain      = "mkdir d data; echo 1 | tee a d/b data/x"
		repository = plain + "; echo data >.gitignore; git init -q; commit"
	)
	all, named := edits.Request{Scope: edits.All}, func(names ...string) edits.Request { return edits.Request{Scope: edits.Named, Names: names} }
	built := func(d *desk) { d.user("mkdir -p dist/js; echo 1 >dist/js/old"); d.send(edits.Request{}) }
	for name, c := range map[string]struct {
		start, service, user string
		prepare              func(*desk)
		request              edits.Request
		want, says           string
	}{
		"edits, new files, modes and deletions":   {user: "echo 2 >a; chmod +x a; mkdir -p e/f; ln -s a e/f/l; rm -r d", want: "a=2* data/x=1 e/f/l=->a"},
		"a dry run":                               {user: "echo 2 >a; rm -r d", request: edits.Request{DryRun: true}, want: "a=1 d/b=1 data/x=1"},
		"types change":                            {user: "rm -r a d; mkdir a; echo 2 | tee a/n d", want: "a/n=2 d=2 data/x=1"},
		"odd names":                               {user: `echo 2 | tee ':!x' "$(printf 'b\n\377')" -- -c`, want: "-c=2 :!x=2 a=1 b\n\xff=2 d/b=1 data/x=1"},
		"ignored files":                           {user: "echo .env >>.gitignore; echo 2 | tee data/x data/y .env", want: ".env=2 a=1 d/b=1 data/x=2 data/y=2"},
		"build output is replaced":                {start: repository + "; echo dist >>.gitignore", prepare: built, user: "rm -r dist; mkdir dist; echo 2 >dist/new", want: "a=1 d/b=1 data/x=1 dist/new=2"},
		"build output is removed":                 {start: repository + "; echo dist >>.gitignore", prepare: built, user: "rm -r dist", want: "a=1 d/b=1 data/x=1 dist/js/old=1", says: "keeps ./src/dist/js/old"},
		"their ignored directory":                 {service: "mkdir data/own; echo s >data/own/a", user: "mkdir data/own; echo 2 >data/own/b", want: "a=1 d/b=1 data/own/a=s data/x=1", says: "`ciao compose cp ./src/data/own/. web:/app/data/own`"},
		"their build output":                      {service: "mkdir data/dist; echo s >data/dist/a", user: "mkdir data/dist; echo 2 >data/dist/b", want: "a=1 d/b=1 data/dist/a=s data/x=1", says: "`ciao compose exec web rm -r /app/data/dist`"},
		"both have built":                         {service: "echo s | tee data/x data/y", user: "echo 2 | tee data/x data/y", want: "a=1 d/b=1 data/x=s data/y=s", says: "web keeps its own version of ./src/data/x, ./src/data/y"},
		"their empty directory":                   {service: "mkdir data/own", user: "mkdir data/own; echo 2 >data/own/b", want: "a=1 d/b=1 data/own/b=2 data/x=1"},
		"a huge ignored directory":                {user: "mkdir data/all; echo 2 | tee a data/all/a; truncate -s 2G data/all/b", want: "a=2 d/b=1 data/x=1", says: "./src/data/all is not sent"},
		"a new ignored database":                  {user: "echo 2 >data/a.db", want: "a=1 d/b=1 data/x=1", says: "./src/data/a.db looks like a database"},
		"ignored data is not deleted":             {prepare: func(d *desk) { d.user("echo 1 >data/y"); d.send(all) }, user: "rm -r data", request: all, want: "a=1 d/b=1 data/x=1 data/y=1", says: "keeps ./src/data/y"},
		"outside git":                             {start: plain, user: "echo 2 | tee a n; rm -r d", want: "a=2 d/b=1 data/x=1 n=2"},
		"a watch outside git":                     {start: plain, prepare: func(d *desk) { d.user("echo 2 >n"); d.send(all) }, user: "echo 2 >a; rm n", request: all, want: "a=2 d/b=1 data/x=1"},
		"both have edited":                        {service: "echo s >a", user: "echo 2 >a", want: "a=s d/b=1 data/x=1", says: "web keeps /app/a"},
		"both have edited an ignored file":        {service: "echo s >data/x", user: "echo 2 >data/x", want: "a=1 d/b=1 data/x=s", says: "web keeps /app/data/x"},
		"both have created":                       {service: "echo s >n", user: "mkdir n; echo 2 >n/m", want: "a=1 d/b=1 data/x=1 n=s", says: "`ciao compose exec web rm /app/n`"},
		"a deleted directory has their files":     {service: "echo s | tee d/b d/up", user: "rm -r d", want: "a=1 d/b=s d/up=s data/x=1", says: "web keeps /app/d/b"},
		"their files are listed":                  {service: "echo s | tee a d/made data/up", want: "a=s d/b=1 d/made=s data/up=s data/x=1", says: "./src/a, ./src/d/made in its volume, but not on this machine; to fetch them, run `ciao compose cp web:/app/a ./src/a && "},
		"all of theirs are listed before a share": {prepare: func(d *desk) { d.shareable = true }, service: "echo s | tee data/x data/a.db", want: "a=1 d/b=1 data/a.db=s data/x=s", says: "written ./src/data/a.db, ./src/data/x in"},
		"their deletions stay":                    {service: "rm a", want: "d/b=1 data/x=1", says: "web has deleted ./src/a"},
		"an edit needs their deleted parent":      {service: "rm -r d", user: "echo 2 >d/b", want: "a=1 d/b=2 data/x=1"},
		"their link leads nowhere":                {service: "rm -r d; ln -s data d", user: "echo 2 | tee d/x", want: "a=1 d=->data data/x=1", says: "cannot send ./src/d/x"},
		"a fetched file is the user's":            {prepare: func(d *desk) { d.service("echo s >n"); d.user("echo s >n"); d.send(edits.Request{}) }, user: "echo 2 >n", want: "a=1 d/b=1 data/x=1 n=2"},
		"git has their content":                   {service: "echo s >a", user: "echo s >a; commit; echo 2 >a", want: "a=2 d/b=1 data/x=1"},
		"drafts are deleted":                      {prepare: func(d *desk) { d.user("mkdir e; echo 1 | tee n e/n"); d.send(edits.Request{}) }, user: "rm -r n e", want: "a=1 d/b=1 data/x=1"},
		"git cannot restore a deletion":           {start: repository + "; echo 1 >n", prepare: func(d *desk) { d.user("echo 2 >n; echo n >.git/info/exclude"); d.send(edits.Request{}) }, user: "rm n .git/info/exclude", want: "a=1 d/b=1 data/x=1 n=2", says: "git cannot restore"},
		"it was committed on another branch":      {start: repository + "; echo 1 >n", user: "git checkout -qb b; echo 2 >n; commit; git checkout -q -", want: "a=1 d/b=1 data/x=1"},
		"their file is on another branch":         {service: "echo s >n", user: "git checkout -qb b; echo s >n; commit; git checkout -q -", want: "a=1 d/b=1 data/x=1 n=s", says: "web has written ./src/n"},
		"an unmounted disk":                       {user: "rm -rf * .git*", request: all, want: "a=1 d/b=1 data/x=1", says: "./src is empty"},
		"an unmounted disk in a repository":       {user: "rm -rf * .git*; git init -q ..", prepare: func(d *desk) { d.Setenv("GIT_CEILING_DIRECTORIES", "") }, want: "a=1 d/b=1 data/x=1", says: "./src is empty"},
		"a missing folder":                        {user: "rm -rf $PWD", want: "a=1 d/b=1 data/x=1", says: "./src does not exist"},
		"a sparse checkout":                       {user: "git sparse-checkout set e", want: "a=1 d/b=1 data/x=1"},
		"a shallow clone":                         {prepare: func(d *desk) { d.user("rm a; echo 2 >d/b; commit"); d.moveTo() }, want: "d/b=2 data/x=1"},
		"a database":                              {start: repository + "; echo 1 >d/PG_VERSION; echo 1 >a.db; commit", user: "echo 2 | tee a.db; rm d/b", want: "a.db=1 a=1 d/PG_VERSION=1 d/b=1 data/x=1", says: "./src/a.db looks like a database"},
		"another mount covers it":                 {prepare: func(d *desk) { d.covered = []string{"d"} }, user: "echo 2 | tee a d/b", request: all, want: "a=2 d/b=1 data/x=1"},
		"a placeholder":                           {start: "true", user: "touch .keep", request: all, want: ""},
		"a submodule":                             {start: "git init -q; git init -q m; cd m; echo 1 | tee a b; commit; cd ..; git submodule -q add ./m; commit", user: "echo 2 >m/a; rm m/b", want: "m/a=2"},
		"a submodule is not checked out":          {start: "git init -q; git init -q m; cd m; echo 1 >a; commit; cd ..; git submodule -q add ./m; commit", prepare: (*desk).moveTo, user: "echo 2 >n", want: "m/a=1 n=2"},
		"named edits":                             {user: "echo 2 | tee a data/x; rm -r d", request: named("data/x", "d", "d/b"), want: "a=1 data/x=2"},
		"a named deletion of their file":          {service: "echo s >n", request: named("n"), want: "a=1 d/b=1 data/x=1 n=s", says: "web keeps /app/n"},
		"they write during the transfer":          {prepare: func(d *desk) { d.beforeChanges = func() { d.service("echo s >a") } }, user: "echo 2 >a", want: "a=s d/b=1 data/x=1", says: "web keeps /app/a"},
		"the user writes during the transfer":     {prepare: func(d *desk) { d.beforeChanges = func() { d.user("echo 333 >a") } }, user: "seq 99999 >a", want: "a=333 d/b=1 data/x=1"},
		"a volume without a record": {
			prepare: func(d *desk) { d.service("rm ../sent; touch -d yesterday a d/b data/x") },
			service: "echo s >made; rm data/x", user: "echo 2 >a; git rm -rq d; commit", request: all, want: "a=2 made=s", says: "web has written ./src/made",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if c.start == "" {
				c.start = repository
			}
			d := newDesk(t, c.start)
			d.send(edits.Request{}) // as up does after it has filled a volume
			if c.prepare != nil {
				c.prepare(d)
			}
			d.service(c.service)
			d.user(c.user)
			result := d.send(c.request)
			said := strings.Join(slices.Concat(result.Warnings, result.Notes), "\n")
			if got := d.listing(d.volume); got != c.want || !strings.Contains(said, c.says) || c.says == "" && said != "" {
				t.Errorf("the volume has %q, want %q; it said %q, want %q", got, c.want, said, c.says)
			}
			if again := d.send(c.request); (again.Count() > 0) != c.request.DryRun {
				t.Errorf("the next transfer: %+v", again)
			}
		})
	}
}

func TestFetch(t *testing.T) {
	const repository = "mkdir d; echo 1 | tee a d/b .env; printf 'data\\n.env\\n*.log' >.gitignore; git init -q; commit"
	for name, c := range map[string]struct {
		start, command, user string
		began                time.Duration // relative to the command
		want, says           string
	}{
		"new and changed code":       {command: "mkdir -p e/f; echo s | tee a d/n e/f/n .env; chmod +x d/n", want: ".env=s a=s d/b=1 d/n=s* e/f/n=s"},
		"data and caches":            {command: "mkdir -p data e/data e/__pycache__; echo s | tee data/n x.log x.db e/n e/data/n e/__pycache__/n", want: ".env=1 a=1 d/b=1 e/n=s"},
		"what was there before":      {command: "echo s | tee a n", began: time.Minute, want: ".env=1 a=1 d/b=1", says: "web has written ./src/a, ./src/n"},
		"the user has edited it too": {command: "echo s | tee a n", user: "echo 2 | tee a n", want: ".env=1 a=2 d/b=1 n=2", says: "web keeps /app/a"},
		"a large file":               {command: "truncate -s 33M n", want: ".env=1 a=1 d/b=1", says: "`ciao compose cp web:/app/n ./src/n`"},
		"an empty directory":         {start: repository + "; mkdir reports", command: "echo s >reports/n", want: ".env=1 a=1 d/b=1 reports/n=s"},
		"a new database":             {command: "mkdir pg; echo s | tee pg/PG_VERSION pg/rows", want: ".env=1 a=1 d/b=1", says: "web has written ./src/pg"},
		"links":                      {command: "ln -s /etc n; rm a; ln -s /etc/hostname a", want: ".env=1 a=1 d/b=1", says: "web has written ./src/a, ./src/n"},
		"git's own files":            {command: "mkdir -p .git/hooks e/.GIT d/.Git.; echo s | tee .git/hooks/x e/.GIT/config d/.Git./config", want: ".env=1 a=1 d/b=1", says: "web has written"},
		"outside git":                {start: "echo 1 >a", command: "echo s | tee a n x.db", want: "a=1", says: "web has written ./src/a, ./src/n in"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDesk(t, cmp.Or(c.start, repository))
			d.send(edits.Request{})
			request := edits.Request{Since: time.Now().Add(c.began)}
			d.service(c.command)
			d.user(c.user)
			result := d.send(request)
			said := strings.Join(slices.Concat(result.Warnings, result.Notes), "\n")
			if got := d.listing(d.local); got != c.want || !strings.Contains(said, c.says) || c.says == "" && said != "" {
				t.Errorf("the user has %q, want %q; it said %q, want %q", got, c.want, said, c.says)
			}
		})
	}
}

// TestRandomWeeks checks two invariants after each transfer: the volume has the user's version of
// each tracked file that the service has left alone, and all that the service has written.
func TestRandomWeeks(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
			d := newDesk(t, "git init -qb one; mkdir p; echo 0 | tee keep p/a; commit; git branch two")
			d.send(edits.Request{})
			theirs, history := map[string]string{}, []string(nil)
			for step := range 50 {
				name := pick("", "p/", "p/q/", "r/") + pick("a", "b", "c")
				put := fmt.Sprintf("mkdir -p $(dirname %s); rm -f %[1]s; ", name)
				script := pick(
					fmt.Sprintf("%secho user%d >%s; git add -A", put, step, name),
					fmt.Sprintf("%sln -s user%d %s; git add -A", put, step, name),
					fmt.Sprintf("[ ! -f %s ] || chmod u+x %[1]s", name),
					"rm -f "+name, "rm -rf "+pick("p", "p/q", "r"),
					"commit; git checkout -q "+pick("one", "two"),
					"git checkout -q HEAD .",
					"service", "send", "send", "cut",
				)
				switch history = append(history, script+" # "+name); script {
				case "service":
					theirs[name] = fmt.Sprint("service", step)
					d.service(put + "echo " + theirs[name] + " >" + name)
				case "cut":
					d.cutAfter = 1 + random.Int64N(12)
					if _, err := d.try(edits.Request{}); err != nil && !errors.Is(err, errCut) {
						t.Fatal(err)
					}
					d.cutAfter = 0
				case "send":
					d.send(edits.Request{Scope: edits.Scope(random.IntN(2))})
					want := contents(t, d.local)
					maps.Copy(want, theirs)
					got := contents(t, d.volume)
					for name := range theirs { // the user's mode applies to their content
						got[name] = strings.TrimSuffix(got[name], "*")
					}
					if !maps.Equal(got, want) {
						t.Fatalf("the volume has %v, want %v, after:\n%s", got, want, strings.Join(history, "\n"))
					}
				default:
					d.user(script)
				}
			}
		})
	}
}
