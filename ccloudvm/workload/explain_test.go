package workload

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestExplain: each value of the merged workload has the place where it was written, through
// templates and merges.
func TestExplain(t *testing.T) {
	finder := embedded(map[string]string{
		"root": "base_image: debian-12\nvm:\n  mem_mib: 512\n  ports: [{host: 1, guest: 80}, {host: 2, guest: 443}]\n---\n" +
			"apt: {proxy: p, conf: x}\nhostname: h\nruncmd:\n{{range .Mounts}}\n- mount {{.Path}}\n{{end}}\n- first\n",
		"leaf": "version: 1\ninherits: root\npackages: [make]\nvm:\n  cpus: 2\n  mounts: [{tag: src, path: /src}]\n  ports: [{host: 3, guest: 80}]\n---\n" +
			"apt: {conf: y}\nhostname: ~\nruncmd:\n- docker ps -f '{{.Names}}'\n- [echo, '${{.User}}']\n",
	})
	w, err := Load(t.Context(), finder, "leaf", Workspace{User: "me"})
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Add(Source{Origin: "mine", Text: []byte("#cloud-config\nruncmd: [last]\nwrite_files: [{path: /a, content: !!binary //79}]\n")}, Workspace{}); err != nil {
		t.Fatal(err)
	}
	e, err := w.Explain(Workspace{User: "me"})
	if err != nil {
		t.Fatal(err)
	}
	got, err := e.Text()
	const want = `# mine, which inherits from embedded:leaf, which inherits from embedded:root
base_image: debian-12 # embedded:root:1:13
base_image_name: debian-12
workload: leaf
packages:
- make # embedded:leaf:3:12
vm:
  mem_mib: 512 # embedded:root:3:12
  cpus: 2 # embedded:leaf:5:9
  disk_gib: 60
  ports:
  - host: 10022
    guest: 22
  - host: 3 # embedded:leaf:7:18
    guest: 80 # embedded:leaf:7:28
  - host: 2 # embedded:root:4:40
    guest: 443 # embedded:root:4:50
  mounts:
  - tag: src # embedded:leaf:6:18
    path: /src # embedded:leaf:6:29
  auto_ports: true
---
#cloud-config
apt:
  proxy: p # embedded:root:6:7
  conf: "y" # embedded:leaf:9:7
hostname: h # embedded:root:7:1
runcmd:
- mount /src # embedded:root:10:3
- first # embedded:root:12:3
- docker ps -f '{{.Names}}' # embedded:leaf:12:3
- - echo # embedded:leaf:13:4
  - me # embedded:leaf:13:10
- last # mine:2:10
write_files:
- path: /a # mine:3:16
  content: "!!binary //79" # mine:3:26
`
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("explanation (-want +got):\n%s%v", diff, err)
	}
}

// TestProblemsAtOnce: whoever mends a file hears of everything in one go.
func TestProblemsAtOnce(t *testing.T) {
	finder := embedded(map[string]string{
		"parent": "base_image: debian-12\n---\nruncmd: echo\n",
		"child": "version: 1\ninherits: parent\nvm:\n  memory: 2\n  cpus: 1000\n  disk_gib: lots\n  ports: [{hots: 1, guest: 80}]\n---\n" +
			"packges: [nginx]\nvm: {}\nfuture: 1\nruncmd:\n- echo a: b\n",
		"sizes": "inherits: parent\nvm: {cpus: 1000}\n---\npackages: 5\n",
	})
	_, err := Load(t.Context(), finder, "child", Workspace{})
	wantProblems(t, err, []string{
		`embedded:child:4:3: "memory" is not a key of vm`,
		`embedded:child:7:12: "hots" is not a key of vm.ports[0]`,
		`embedded:child:6:13: vm.disk_gib: must be a whole number, and is "lots"`,
		"embedded:child:5:9: vm.cpus: must be from 1 to 255 CPUs, not 1000",
		"embedded:child:9:1: packges: cloud-init has no such key; did you mean packages?",
		"embedded:child:10:1: vm: belongs in the specification",
		"embedded:child:13:3: runcmd: must be a list of commands",
	})
	_, err = Load(t.Context(), finder, "sizes", Workspace{})
	wantProblems(t, err, []string{
		"embedded:sizes:2:12: vm.cpus: must be",
		"embedded:sizes:4:1: packages: must be a list",
	})
	w, err := Load(t.Context(), finder, "parent", Workspace{})
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Add(Source{Origin: "mine", Text: []byte("#cloud-config\nhostname: [x]\n")}, Workspace{}); err != nil {
		t.Fatal(err)
	}
	_, err = w.CloudConfig(Workspace{}, Source{}, Source{})
	wantProblems(t, err, []string{"embedded:parent:3:1: runcmd: must be a list of commands", "mine:2:1: hostname: must be text"})
}

// TestOtherOriginals has what the files of the original ccloudvm did that are not in testdata.
func TestOtherOriginals(t *testing.T) {
	const tail = "package_upgrade: {{with .PackageUpgrade}}{{.}}{{else}}false{{end}}\nusers:\n  - name: {{.User}}\n    uid: \"{{.UID}}\"\n" +
		"    lock-passwd: true\n    ssh-authorized-keys:\n    - {{.PublicKey}}\n...\n"
	finder := embedded(map[string]string{
		"docker":    "workload: Docker\nvm: {cpus: 2}\n",
		"debian-13": "workload: Debian 13\n",
		"buster": "---\nbase_image_url: https://cdimage.debian.org/cdimage/openstack/current/debian-10-openstack-amd64.qcow2\nbase_image_name: Debian 10\nvm:\n  disk_gib: 16\n...\n---\n" +
			"{{- define \"ENV\" -}}\n{{proxyVars .}}\n{{- print \" \" -}}\n{{end}}\n#cloud-config\napt:\n{{- if len $.HTTPProxy }}\n  proxy: \"{{$.HTTPProxy}}\"\n{{- end}}\n" +
			"runcmd:\n - {{template \"ENV\" .}}apt-get install -y curl\n" + tail,
		"centos7": "---\nhostname: singlevm\nbase_image_url: https://cloud.centos.org/centos/7/images/CentOS-7-x86_64-GenericCloud.qcow2\nneeds_nested_vm: false\n" +
			"vm:\n  mem_mib: 2048\n  qemuport: 9999\n...\n---\n#cloud-config\nyum:\n  proxy: \"{{.HTTPProxy}}0\"\nruncmd:\n - hostnamectl set-hostname {{.Hostname}}\n" + tail,
		"clearcontainers-3.x": "---\ninherits: docker-bionic\nneeds_nested_vm: true\nvm:\n  mem_mib: 4096\n  cpus: 2\n  mounts:\n  - tag: hostgo\n    security_model: passthrough\n    path: {{.GoPath}}\n...\n---\n" +
			"runcmd:\n - {{beginTask . \"Default runtime\"}}\n - mkdir -p /etc/docker && echo '{\"default-runtime\":\"cc\",\"runtimes\":{\"cc\":{\"path\":\"/usr/bin/cc-runtime\"}}}' > /etc/docker/daemon.json\n" +
			" - docker info --format '{{\"{{\"}}.DefaultRuntime}}' | grep cc\n - {{endTaskCheck .}}\n" +
			"{{with .MountPath \"hostgo\"}}\n - ln -s {{.}} /home/{{$.User}}/go\n{{end}}\n - wget http://10.0.2.2:{{.HTTPServerPort}}/ -O {{.Home}}/{{.UUID}} || {{endTaskFail .}}\n...\n",
		"mine": "---\ninherits: sid\n...\n---\n# nothing but a comment\n",
	})
	for name, want := range map[string]string{
		"buster":              `"http_proxy=http://p:1 HTTP_PROXY=http://p:1 apt-get install -y curl"`,
		"centos7":             `"runcmd":["hostnamectl set-hostname vm"],"package_upgrade":false,"users":[`,
		"clearcontainers-3.x": `docker info --format '{{.DefaultRuntime}}' | grep cc","if [ $?`,
		"mine":                `{}`,
	} {
		ws := Workspace{User: "me", UID: 1000, Hostname: "vm", PublicKey: "ssh-ed25519 AAAA", GoPath: "/home/me/go", HTTPProxy: "http://p:1"}
		w, err := Load(t.Context(), finder, name, ws)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for _, warning := range w.Warnings {
			if !strings.Contains(warning.Text, "is used instead") && warning.Field != "" {
				t.Errorf("%s: %s", name, warning)
			}
		}
		for _, m := range w.Spec.VM.Mounts {
			ws.Mounts = append(ws.Mounts, Mount{Mount: m, Type: "9p"})
		}
		config, err := w.CloudConfig(ws, Source{}, Source{})
		if proxy := `echo \"$1\" >> \"$2\"","sh","proxy=http://p:10","/etc/yum.conf"]`; name == "centos7" && !strings.Contains(compact(string(config)), proxy) {
			t.Errorf("yum does not get the proxy: %s", config)
		}
		if got := compact(string(config)); err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: %v: %s does not have %s", name, err, got, want)
		}
	}
}
