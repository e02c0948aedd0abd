package workload

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestBraces: what is meant for the guest reaches it, in files of the original format and in new
// ones.
func TestBraces(t *testing.T) {
	ws := Workspace{User: "me", Hostname: "vm", Mounts: []Mount{{Type: "9p"}}}
	tests := []struct{ old, want string }{
		{"echo {{.User}} {{ .Hostname }}", "echo me vm"},
		{"docker ps --format '{{.Names}}'", "docker ps --format '{{.Names}}'"},
		{"docker ps --format '{{.User}} {{.Hostname}}' | grep {{.User}}", "docker ps --format '{{.User}} {{.Hostname}}' | grep me"},
		{"docker inspect -f '{{.Mounts}}' {{.User}}", "docker inspect -f '{{.Mounts}}' me"},
		{"docker inspect --format={{.User}} x; id {{.User}}", "docker inspect --format={{.User}} x; id me"},
		{"rm -f {{.User}}", "rm -f me"},
		{"docker ps -f name={{.User}}; docker inspect x | jq -f {{.User}}", "docker ps -f name=me; docker inspect x | jq -f me"},
		{"go list -f '{{.Dir}} {{.User}}' ./...", "go list -f '{{.Dir}} {{.User}}' ./..."},
		{"{{ index . 0 }} {{ len . }} {{ $labels.instance }} {{{.User}}}", "{{ index . 0 }} {{ len . }} {{ $labels.instance }} {{{.User}}}"},
		{"echo {{.Mounts}} {{.}}", "echo {{.Mounts}} {{.}}"},
		{"echo {{ v1.local_hostname }} ${{ github.sha }} {{ x | upper }}", "echo {{ v1.local_hostname }} ${{ github.sha }} {{ x | upper }}"},
		{"x {{range .NetworkSettings.Networks}}{{.IPAddress}} {{.User}}{{end}} {{.User}}", "x {{range .NetworkSettings.Networks}}{{.IPAddress}} {{.User}}{{end}} me"},
		{"{{range .Mounts}}{{.Type}} {{.Names}}{{else}}none{{end}} {{.Type}}", "9p {{.Names}} {{.Type}}"},
		{`{{if eq .User "me"}}yes{{end}} {{with $x := .User}}{{$x}}{{end}} {{$y}}`, "yes me {{$y}}"},
		{`{{/* ours */}}a{{- " b " -}} c {{ and {{.User}}`, "a b c {{ and me"},
		{`{{printf "%s}}" .User}} {{"{{"}}.Names}}`, "me}} {{.Names}}"},
		{`docker ps --format '{{"{{"}}.Names}}' {{.User}}`, `docker ps --format '{{.Names}}' me`},
		{`docker ps --format '{{join .Names "{{"}}' {{.User}}`, `docker ps --format '{{join .Names "{{"}}' me`},
		{`curl -d '{"a": {"b": "{{.User}}"}}'`, `curl -d '{"a": {"b": "me"}}'`},
	}
	for _, tt := range tests {
		text := func(header, line string) string {
			l, err := parseLevel(Source{Origin: "w", Text: []byte(header + "x: |\n  " + line + "\n")}, &ws)
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			config, err := parseAll(l, &ws)
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			got, _ := config.values["x"].(string)
			return strings.TrimSuffix(got, "\n")
		}
		if got := text("---\n...\n---\n", tt.old); got != tt.want {
			t.Errorf("%s\n got %s\nwant %s", tt.old, got, tt.want)
		}
		for _, header := range []string{"#cloud-config\n", "version: 1\n---\n"} {
			if got := text(header, tt.old+" ${{ .User }}"); got != tt.old+" me" {
				t.Errorf("%q: %s\n got %s", header, tt.old, got)
			}
		}
	}
}

func parseAll(l *level, ws *Workspace) (*cloudConfig, error) {
	expanded, err := expand(l.config, ws, Functions())
	if err != nil {
		return nil, err
	}
	return parseCloudConfig(expanded)
}

func TestWarnings(t *testing.T) {
	finder := embedded(map[string]string{
		"docker": "vm: {cpus: 2}\nvm: {cpus: 3}\npackages: [docker.io]\n---\nruncmd: [a]\nruncmd: [b]\n",
		"old": "inherits: docker-xenial\nhostname: x\nvm: {mem: 5}\n---\nruncmd:\n- echo {{.GoPth}}\n- docker ps --format '{{.Names}}'\n" +
			"package: [nginx]\nfuture: 1\n",
	})
	w, err := Load(t.Context(), finder, "old", Workspace{})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"embedded:docker:2:1: vm: is given twice; first in line 1",
		`embedded:old:2:1: "hostname" is not a key of this file`,
		`embedded:old:3:6: "mem" is not a key of vm; did you mean mem_mib?`,
		"embedded:old:6: {{.GoPth}} is not a ccloudvm expression and reaches the guest unchanged",
		"embedded:old:1:11: inherits: there is no workload docker-xenial: docker is used instead",
		"embedded:docker:6:1: runcmd: is given twice; first in line 5",
		"embedded:old:8:1: package: cloud-init has no such key; did you mean packages",
		"embedded:old:9:1: future: cloud-init has no such key and will ignore it",
	}
	wantProblems(t, w.Warnings, want)
	if w.Spec.VM.CPUs != 3 || len(w.Spec.Packages) != 1 {
		t.Errorf("the machine is %+v", w.Spec)
	}
}

// TestPlainConfig: a cloud-config alone is a workload.
func TestPlainConfig(t *testing.T) {
	finder := embedded(map[string]string{
		"debian-12": "vm: {cpus: 3}\n---\nruncmd: [first]\n",
		"header":    "#cloud-config\npackages: [nginx]\n",
		"open":      "---\n#cloud-config\npackages: [nginx]\n",
		"behind":    "#cloud-config\n---\npackages: [nginx]\n",
		"bare":      "packages: [nginx]\n",
		"flow":      "{packages: [nginx]}\n",
	})
	for _, name := range []string{"header", "open", "behind", "bare", "flow"} {
		w, err := Load(t.Context(), finder, name, Workspace{})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		config, err := w.CloudConfig(Workspace{}, Source{}, Source{})
		if err != nil {
			t.Fatal(err)
		}
		if got := compact(string(config)); w.Spec.VM.CPUs != 3 || got != `{"runcmd":["first"],"packages":["nginx"]}` {
			t.Errorf("%s: %d CPUs, %s", name, w.Spec.VM.CPUs, got)
		}
	}
}

func TestJinja(t *testing.T) {
	got, err := render(t, Workspace{User: "me"}, "a: docker ps --format '{{.Names}}'\n", "## template: jinja\n#cloud-config\nb: 'echo \"x\" {{ ds[\"k\"] }} ${{.User}}'\n")
	if err != nil {
		t.Fatal(err)
	}
	want := "## template: jinja\n#cloud-config\n" + `{
  "a": "{% raw %}docker ps --format '{{.Names}}'{% endraw %}",
  "b": "echo \"x\" {{ ds["k"] }} me"
}
`
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("user-data (-want +got):\n%s", diff)
	}
}

// TestOriginals reads real files of github.com/intel/ccloudvm (Apache License 2.0).
func TestOriginals(t *testing.T) {
	finder := embedded(map[string]string{"debian-12": "base_image: debian-12\n"})
	for _, name := range []string{"bionic", "centos8-stream", "ciao", "devstack-xenial", "docker-xenial", "fedora33", "semaphore", "xenial"} {
		ws := Workspace{
			User: "me", UID: 1000, GID: 1000, Hostname: "vm", HostIP: "127.3.232.1", PublicKey: "ssh-ed25519 AAAA", GoPath: "/home/me/go",
			HTTPProxy: "http://me:p%40ss@proxy:1", HTTPSProxy: "http://proxy:2", NoProxy: "localhost",
		}
		w, err := Load(t.Context(), finder, "testdata/original/"+name+".yaml", ws)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if len(w.Warnings) > 0 {
			t.Errorf("%s: %v", name, w.Warnings)
		}
		for _, m := range w.Spec.VM.Mounts {
			ws.Mounts = append(ws.Mounts, Mount{Mount: m, Type: "9p"})
		}
		config, err := w.CloudConfig(ws, Source{}, Source{})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for _, left := range []string{"{{", "<no value>"} {
			if strings.Contains(string(config), left) {
				t.Errorf("%s has %s left:\n%s", name, left, config)
			}
		}
		if strings.Contains(string(config), "docker.service.d") && !strings.Contains(string(config), "HTTP_PROXY=http://me:p%%40ss@proxy:1") {
			t.Errorf("%s: the password in the unit file is not quoted for systemd:\n%s", name, config)
		}
	}
}
