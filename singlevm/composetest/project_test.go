package composetest

import (
	"bytes"
	"fmt"
	"io/fs"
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

	tag, build, page int // versions of the registry's image, the Dockerfile and the read-only mounts
}

func newProject() *project {
	return &project{Releases: map[string]int{}, Workers: 1, Uploads: "/m/uploads"}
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
    volumes: ["uploads:{{.Uploads}}", /m/cache{{if .Logs}}, "logs:/m/logs"{{end}}]
    depends_on: [db]
  web:
    image: ${IMAGE}
    command: *idle
    environment: {RELEASE: r{{index .Releases "web"}}}
    volumes: ["./site:/m/site:ro", "./web.conf:/m/web.conf:ro", "uploads:/m/uploads:ro"]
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
volumes: {data: {}, uploads: {}, logs: {}, queue: {}}
secrets: {key: {file: key.txt}}
`))

// create writes all files of the project.
func (p *project) create(t *testing.T, directory string) {
	write(t, directory, "state/rows", "first", 0o600, 70)
	write(t, directory, "state/index/a", "a", 0o664, 1000)
	require.NoError(t, os.Symlink("rows", filepath.Join(directory, "state/current")))
	write(t, directory, "store/Dockerfile", "FROM ciao-busybox:local\nVOLUME /m/own\n", 0o644, 0)
	write(t, directory, "key.txt", "one", 0o644, 0)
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
	write(t, directory, "site/index.html", text, 0o644, 0)
	write(t, directory, fmt.Sprint("site/pages/", p.page), text, []fs.FileMode{0o600, 0o755, 0o444}[p.page%3], p.page%2*33)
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
