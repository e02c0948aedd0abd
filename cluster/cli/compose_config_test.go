package cli

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func TestComposeConfigIsReadBack(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for name, content := range map[string]string{"password": "hunter2", "binary": "\x00\xff", "text": " a\r\n\n\tb \n\n", "compose.yaml": `
name: "0123"
services:
  "no":
    build: .
    entrypoint: []
    command: ["yes", "", "1e3", "$$A", "~"]
    environment: [A=0123, B=22:22, C=, D=null, "E=two\n lines"]
    volumes: ["./binary:/binary:ro", "./text:/text:ro", data:/data, /anonymous, ".:/project:ro"]
    ports: ["8000-8002:9000-9002/udp", "80"]
    secrets: [password]
    stop_grace_period: 0s
    ulimits: {core: 0, memlock: -1}
    tty: true
    expose: [80]
    scale: 0
  a: {image: a, cpus: 0.333, healthcheck: {test: "true"}, depends_on: {"no": {condition: service_completed_successfully}}}
volumes: {data: {name: shared}}
secrets: {password: {file: password}}
`} {
		if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := compose.Load(t.Context(), compose.Options{WorkingDir: dir})
	if err != nil {
		t.Fatal(err)
	}
	for _, format := range []string{"yaml", "json"} {
		var out, notes bytes.Buffer
		code := Run(t.Context(), "test", []string{"compose", "config", "-o", format}, terminal.Streams{In: strings.NewReader(""), Out: &out, Err: &notes})
		got, err := config.ParseManifest(format, out.Bytes())
		if code != 0 || err != nil || !strings.Contains(notes.String(), "expose") || strings.Contains(out.String()+notes.String(), "hunter2") {
			t.Fatalf("exit code %d, %v\n%s%s", code, err, &notes, &out)
		}
		if diff := cmp.Diff(want.Files.Manifest, got, cmpopts.IgnoreUnexported(config.Workload{}), cmpopts.IgnoreFields(config.Volume{}, "DefaultSize")); diff != "" {
			t.Errorf("%s:\n%s", format, diff)
		}
	}
}
