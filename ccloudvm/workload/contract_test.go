package workload

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/ccloudvm"
)

// TestSpecIsReadAsWritten: workload files follow the same rules as those of the cluster (package
// yamlfile).
func TestSpecIsReadAsWritten(t *testing.T) {
	const file = `%YAML 1.2
--- # the machine
x-port: &port {host: 8080, guest: 80}
base_image_name: 12.10
workload: 007
images: ~
vm:
  mem_mib: 1e3
  cpus: "2"
  ports: [*port, {<<: *port, host: 8081}]
  mounts:
  - tag: 1.10
    path: |
      /home/0668/
--- # the guest
runcmd: [[echo, 1.10, yes, 0x10, null], sleep 022]
packages: [[nginx, 1.10]]
hostname: 0123
write_files: [{path: /a, content: 1.10, permissions: 0644, append: yes}]
...
`
	want := ccloudvm.Spec{BaseImageName: "12.10", Workload: "007", VM: ccloudvm.VM{
		MemMiB: 1000, CPUs: 2, Ports: []ccloudvm.Port{{Host: 8080, Guest: 80}, {Host: 8081, Guest: 80}}, Mounts: []ccloudvm.Mount{{Tag: "1.10", Path: "/home/0668"}},
	}}
	const guest = `{"runcmd":[["echo","1.10","yes","0x10","null"],"sleep 022"],"packages":[["nginx","1.10"]],"hostname":"0123",` +
		`"write_files":[{"path":"/a","content":"1.10","permissions":420,"append":true}]}`
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(file)) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}
	for name, text := range map[string][]byte{
		"UTF-8": []byte(file), "marked, of Windows": []byte("\ufeff" + strings.ReplaceAll(file, "\n", "\r\n")), "UTF-16": wide, "UTF-16 without a mark": wide[2:],
	} {
		l, err := parseLevel(Source{Origin: "w", Text: text}, &Workspace{})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if diff := cmp.Diff(want, l.spec); diff != "" || len(l.warnings) > 0 {
			t.Errorf("%s (-want +got): %s%v", name, diff, l.warnings)
		}
		config, err := (&Workload{chain: []*level{l}}).CloudConfig(Workspace{}, Source{}, Source{})
		if diff := cmp.Diff(guest, compact(string(config))); diff != "" || err != nil {
			t.Errorf("%s: cloud-config (-want +got): %s%v", name, diff, err)
		}
	}
}

func TestFilesThatAreMisread(t *testing.T) {
	for _, tt := range []struct{ name, file, want string }{
		{"a decimal comma", "vm: {cpus: 1,5, mem_mib: 512}\n", `w:1:12: vm.cpus: must be a whole number, and is "1,5"`},
		{"a fraction", "vm: {mem_mib: 512.5}\n", `w:1:15: vm.mem_mib: must be a whole number, and is "512.5"`},
		{"a unit", "vm: {mem_mib: 2G}\n", "w:1:15: vm.mem_mib: 2G: write 2048, the number of MiB"},
		{"an amount of GiB", "vm: {disk_gib: 20GB}\n", "w:1:16: vm.disk_gib: 20GB: write 20, the number of GiB"},
		{"a leading zero", "vm: {ports: [{host: 08080, guest: 80}]}\n", "w:1:21: vm.ports[0].host: 08080: write 8080"},
		{"Windows-1252", "workload: M\xfcnchen\n", "w:1:12: the byte 0xFC is not UTF-8"},
		{"no text", "vm: \x00\x01\x02\x03\n", "w:1:5: a zero byte: this is not a text file"},
		{"Markdown", "```yaml\nvm: {cpus: 1}\n```\n", "w:1:1: the line ``` belongs to Markdown"},
		{"Markdown around two documents", "```yaml\n---\nvm: {cpus: 1}\n---\npackages: [a]\n```\n", "w:1:1: the line ``` belongs to Markdown"},
		{"no memory", "vm: {mem_mib: 0, cpus: 1}\n", "w:1:15: vm.mem_mib: must be greater than 0"},
		{"a port as docker has them", "vm: {ports: ['8080:80']}\n", "w:1:14: vm.ports[0]: must be a mapping, such as {host: 8080, guest: 80}"},
		{"a script", "#!/bin/sh\necho hello\n", "w:1:1: this is a script"},
		{"another kind of user-data", "#cloud-config-archive\n- content: x\n", "w:1:1: #cloud-config-archive user data is not supported"},
		{"nothing", " \n", "w: the file is empty"},
		{"a tab", "vm:\n\tcpus: 1\n", "w:2:1: YAML does not allow tabs for indentation"},
		{"a tab behind a template", "vm:\n{{if .User}}\n  cpus: 1\n{{end}}\n\tmem_mib: 1\n", "w:5:1: YAML does not allow tabs"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := parseLevel(Source{Origin: "w", Text: []byte(tt.file)}, &Workspace{User: "me"})
			wantProblems(t, err, []string{tt.want})
		})
	}
}
