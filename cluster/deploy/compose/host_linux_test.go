package compose

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestPipesAndLinks(t *testing.T) {
	options := files{"../private/key": "k", "compose.yaml": `services:
  a:
    image: a
    env_file: pipe
    secrets: [s]
    volumes:
      - ./pipe:/pipe
      - ./system:/system
secrets: {s: {file: pipe}}
`, "linked.yaml": "services: {a: {image: a, volumes: ['./outside:/a:ro']}}"}.write(t)
	at := func(name string) string { return filepath.Join(options.WorkingDir, name) }
	if err := errors.Join(syscall.Mkfifo(at("pipe"), 0o600), os.Symlink("/etc", at("system")), os.Symlink("../private", at("outside"))); err != nil {
		t.Fatal(err)
	}
	wantLines(t, refusalOf(t, options),
		"compose.yaml:4: pipe is not a regular file",
		"compose.yaml:7: …is a socket, pipe or device",
		"compose.yaml:8: …belongs to the host",
		"compose.yaml:9: …pipe is not a regular file")
	options.Files = []string{"linked.yaml"}
	wantLines(t, load(t, options).Notes, "linked.yaml:1: ./outside: "+uploadedFromOutside)
}
