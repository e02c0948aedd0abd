package composetest

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"text/template"

	"github.com/ciaocloud/ciao/internal/require"
)

// project has the variable parts of the Compose file and of its images.
type project struct {
	Releases map[string]int // by service, in its environment
	Workers  int            // replicas; without any, the service is not in the file
	Logs     bool           // app has one more volume
	Uploads  string         // where app mounts the volume uploads
	Store    bool           // one more service, whose image has a VOLUME
	Task     string         // the command of one more service, if it is not empty

	Keys, Spools []access // of web's small read-only files, and of its empty writable folders

	tag, build, page int // versions of the registry's image, the Dockerfile and the read-only mounts
}

// access is the owner and mode of a mounted path.
type access struct {
	owner int
	mode  fs.FileMode
}

// newProject returns the script's project, or a random one if random is not nil.
func newProject(random *rand.Rand) *project {
	p := &project{Releases: map[string]int{}, Workers: 1, Uploads: "/m/uploads"}
	p.Keys, p.Spools = []access{{999, 0o600}, {999, 0o644}}, []access{{999, 0o755}, {0, 0o755}}
	if random == nil {
		return p
	}
	draw := func(modes ...fs.FileMode) access {
		return access{[]int{0, 33, 999}[random.IntN(3)], modes[random.IntN(len(modes))]}
	}
	for n := range p.Keys {
		p.Keys[n] = draw(0o400, 0o600, 0o640, 0o644, 0o700)
	}
	for n := range p.Spools {
		p.Spools[n] = draw(0o700, 0o755, 0o770|fs.ModeSetgid, 0o777|fs.ModeSticky)
	}
	return p
}

// excuses returns the intended differences that the project's owners and modes cause.
func (p *project) excuses() (all []excuse) {
	for n, key := range p.Keys {
		if key.mode&0o004 != 0 || key.owner == 0 && key.mode&0o077 != 0 {
			all = append(all, excuse{smallFiles, fmt.Sprintf(`^web-\S+ /m/key%d (owner|mode)$`, n)})
		}
	}
	for n, spool := range p.Spools {
		if spool == (access{0, 0o755}) {
			all = append(all, excuse{emptyFolders, fmt.Sprintf(`^web-\S+ /m/spool%d[ /]`, n)})
		}
	}
	return all
}

var composeFile = template.Must(template.New("").Parse(`
x-idle: &idle [sh, -c, 'trap "exit 0" TERM; sleep 1d & wait']
services:
  db:
    image: ${IMAGE}
    command: *idle
    environment: {RELEASE: r{{index .Releases "db"}}}
    volumes: ["data:/m/data", "./state:/m/state"]
  app:
    build: app
    command: *idle
    user: "1000:50"
    environment: {RELEASE: r{{index .Releases "app"}}}
    secrets: [key]
    volumes: ["uploads:{{.Uploads}}", "./app.key:/m/app.key:ro", /m/cache{{if .Logs}}, "logs:/m/logs"{{end}}]
    depends_on: [db]
  web:
    image: ${IMAGE}
    command: *idle
    environment: {RELEASE: r{{index .Releases "web"}}}
    volumes:
      - ./site:/m/site:ro
      - ./web.conf:/m/web.conf:ro
      - uploads:/m/uploads:ro
      - assets:/m/assets:ro
      - ./absent:/m/masked:ro
      - ./empty:/m/private:ro
{{- range $n, $_ := .Keys}}
      - ./key{{$n}}:/m/key{{$n}}:ro
{{- end}}
{{- range $n, $_ := .Spools}}
      - ./spool{{$n}}:/m/spool{{$n}}
{{- end}}
    depends_on: [app]
{{- if .Workers}}
  worker:
    image: ${IMAGE}
    command: *idle
    environment: {RELEASE: r{{index .Releases "worker"}}}
    deploy: {replicas: {{.Workers}}}
    volumes: ["queue:/m/queue"]
{{- end}}
{{- if .Store}}
  store:
    build: store
    command: *idle
    environment: {RELEASE: r{{index .Releases "store"}}}
{{- end}}
{{- if .Task}}
  task:
    image: ${IMAGE}
    command: [sh, -c, '{{.Task}}']
    volumes: ["queue:/m/queue"]
{{- end}}
volumes: {data: {}, uploads: {}, logs: {}, queue: {}, assets: {}}
secrets: {key: {file: key.txt}}
`))

// create writes all files of the project.
func (p *project) create(t *testing.T, directory string) {
	write(t, directory, "state/rows", "first", 0o600, 70)
	write(t, directory, "state/index/a", "a", 0o664, 1000)
	require.NoError(t, os.Symlink("rows", filepath.Join(directory, "state/current")))
	write(t, directory, "store/Dockerfile", "FROM ciao-busybox:local\nVOLUME /m/own\n", 0o644, 0)
	write(t, directory, "key.txt", "one", 0o644, 0)
	write(t, directory, "app.key", "two", 0o600, 1000)
	makeFolder(t, directory, "empty", access{999, 0o700})
	for n, spool := range p.Spools {
		makeFolder(t, directory, fmt.Sprint("spool", n), spool)
	}
	p.writeComposeFile(t, directory)
	p.writeDockerfile(t, directory)
	p.writeSite(t, directory)
}

func (p *project) writeComposeFile(t *testing.T, directory string) {
	var text bytes.Buffer
	require.NoError(t, composeFile.Execute(&text, p))
	write(t, directory, "compose.yaml", text.String(), 0o644, 0)
}

// writeDockerfile labels the image with the directory, so that the sides share no build result.
func (p *project) writeDockerfile(t *testing.T, directory string) {
	write(t, directory, "app/Dockerfile", fmt.Sprintf("FROM ciao-busybox:local\nCOPY --chown=1000:50 m /m\nLABEL side=%q\n", directory), 0o644, 0)
	for _, name := range []string{"image", "uploads/logo", "cache/warm"} {
		write(t, directory, "app/m/"+name, fmt.Sprint("build ", p.build), 0o644, 0)
	}
}

func (p *project) writeSite(t *testing.T, directory string) {
	text := fmt.Sprint("page ", p.page)
	write(t, directory, "web.conf", text, 0o644, 0)
	for n, key := range p.Keys {
		write(t, directory, fmt.Sprint("key", n), text, key.mode, key.owner)
	}
	write(t, directory, "site/index.html", text, 0o644, 0)
	write(t, directory, fmt.Sprint("site/pages/", p.page), text, []fs.FileMode{0o600, 0o755, 0o444}[p.page%3], p.page%2*33)
}

func makeFolder(t *testing.T, directory, name string, a access) {
	t.Helper()
	path := filepath.Join(directory, name)
	require.NoError(t, os.Mkdir(path, 0o700))
	require.NoError(t, os.Chown(path, a.owner, a.owner))
	require.NoError(t, os.Chmod(path, a.mode))
}

// write keeps the inode of an existing file, because Docker's mount of a file follows only that.
func write(t *testing.T, directory, name, text string, mode fs.FileMode, owner int) {
	t.Helper()
	path := filepath.Join(directory, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(text), mode))
	require.NoError(t, os.Chmod(path, mode))
	require.NoError(t, os.Chown(path, owner, owner))
}
