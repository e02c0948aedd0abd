package foreign_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/internal/foreign"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// translate reads a workload file of Intel's ciao or a specs.json.
func translate(text string, files map[string]string) ([]foreign.Workload, []string, error) {
	documents, err := yamlfile.Parse(text)
	if err != nil || len(documents) == 0 {
		return nil, nil, fmt.Errorf("%w: no document: %w", cluster.ErrInvalid, err)
	}
	switch foreign.Recognize(documents[0]) {
	case foreign.Valsov:
		return foreign.ValsovTasks("specs.json", documents[0])
	case foreign.Intel:
		w, notes, err := foreign.IntelWorkload("dir/My_App.yaml", documents[0], func(path string) ([]byte, error) {
			if text, found := files[filepath.ToSlash(path)]; found {
				return []byte(text), nil
			}
			return nil, fs.ErrNotExist
		})
		return []foreign.Workload{w}, notes, err
	}
	return nil, nil, fmt.Errorf("%w: not recognised", cluster.ErrInvalid)
}

// example is a foreign file. It is refused if want is empty.
type example struct {
	name, text string
	files      map[string]string
	want       string   // in ciao's format
	says       []string // one for each note after the first, or parts of the error
}

// check reports whether the example was translated, and checks its notes or its error.
func (e example) check(t *testing.T, notes []string, err error) bool {
	t.Helper()
	if (err != nil) != (e.want == "") || err != nil && !errors.Is(err, cluster.ErrInvalid) {
		t.Fatalf("error: %v", err)
	}
	said := fmt.Sprint(err)
	if err == nil {
		if said = strings.Join(notes[1:], "\n"); len(notes)-1 != len(e.says) {
			t.Errorf("want %d notes, got:\n%s", len(e.says), said)
		}
	}
	for _, part := range e.says {
		if !strings.Contains(said, part) {
			t.Errorf("%q is not in:\n%s", part, said)
		}
	}
	return err == nil
}

func checkWorkloads(t *testing.T, examples []example) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			workloads, notes, err := translate(e.text, e.files)
			if !e.check(t, notes, err) {
				return
			}
			want, err := config.ParseWorkloads("want", []byte(e.want))
			if err != nil {
				t.Fatal(err)
			}
			var got []config.Workload
			for _, w := range workloads {
				got = append(got, config.Workload{Name: w.Name, Visibility: cluster.Private, Spec: w.Spec})
			}
			if diff := cmp.Diff(want, got, cmpopts.IgnoreUnexported(config.Workload{}), cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("(-want +got): %s", diff)
			}
		})
	}
}

func TestIntel(t *testing.T) {
	const (
		container    = "vm_type: docker\nimage_name: app\nrequirements: {mem_mb: 128}\n"
		ourContainer = "name: my-app\nkind: container\nimage: app\n"
		vm           = "vm_type: qemu\nrequirements: {mem_mb: 128}\n"
		ourVM        = "name: my-app\nkind: vm\n"
		boot         = "{source: {type: image, source: deb}, bootable: true}"
		id           = "11111111-2222-4333-8444-555555555555"
		command      = container + "cloud_init: c\n"
	)
	beside := func(text string) map[string]string { return map[string]string{"dir/c": text} }
	checkWorkloads(t, []example{
		{
			name: "2018", files: beside("---\r\n#cloud-config\r\npackages: [a]\r\n...\r\n"),
			text: "description: 010\nvm_type: qemu\nfw_type: efi\ncloud_init: c\nrequirements: {vcpus: 2, mem_mb: 512, hostname: n, node_id: " + id + "}\n" +
				"disks: [{size: 3}, {volume_id: " + id + "}, {source: {type: image, source: deb}, size: 2, bootable: true, ephemeral: true}]",
			want: ourVM + "description: '010'\nfirmware: uefi\ncloud_init: \"#cloud-config\\npackages: [a]\\n\"\nrequirements: {vcpus: 2, memory_mib: 512, hostname: n, node: " + id + "}\n" +
				"volumes: [{image: deb, size_mib: 2048, ephemeral: true}, {size_mib: 3072}, {volume: " + id + "}]",
		},
		{
			name: "2017", text: "vm_type: qemu\nfw_type: legacy\ndefaults: {vcpus: 3, mem_mb: 256, disk_mb: 9}\ndisks: [{source: {service: image, id: deb}, bootable: true}]",
			want: ourVM + "requirements: {vcpus: 3, memory_mib: 256}\nvolumes: [{image: deb}]", says: []string{"defaults.disk_mb: ignored"},
		},
		{
			name: "2016", text: "vm_type: qemu\nimage_id: deb\ndefaults: {mem_mb: 128, disk_mb: 900}\ndisks: [{size: 1, persistent: true}, {size: 1, persistent: false}]",
			want: ourVM + "image: deb\nrequirements: {disk_mib: 900}\nvolumes: [{size_mib: 1024}, {size_mib: 1024, ephemeral: true}]",
		},
		{
			name: "copies of volumes", text: vm + "disks: [{source: {service: volume, id: Data}}, {size: 5, bootable: true, ephemeral: true, source: {type: volume, source: root}}]",
			want: ourVM + "volumes: [{copy_of: root, size_mib: 5120, ephemeral: true}, {copy_of: data}]",
		},
		{
			name: "an existing volume is never ephemeral", text: vm + "disks: [{volume_id: root, bootable: true, ephemeral: true, size: 4}]",
			want: ourVM + "volumes: [{volume: root}]", says: []string{"disks[0].ephemeral: ignored", "disks[0].size: ignored"},
		},
		{
			name: "keys without meaning for a VM", text: "vm_type: qemu\nfw_type: efi\nimage_name: x\ncolour: red\ndefaults: {}\nrequirements: {mem_mb: 64, privileged: true}\ndisks: [" + boot + "]",
			want: ourVM + "firmware: uefi\nrequirements: {memory_mib: 256}\nvolumes: [{image: deb}]",
			says: []string{"image_name: ignored", `line 4, column 1: ignored: "colour"`, "defaults: ignored", "minimum of 256 MiB", "privileged: ignored"},
		},
		{
			name: "container with disks", text: "name: web\nvm_type: docker\nfw_type: efi\nimage_name: app\nrequirements: {privileged: true}\ndisks: [{volume_id: " + id + "}, {size: 1}]",
			want: "name: web\nkind: container\nimage: app\nprivileged: true\nvolumes: [{volume: " + id + ", target: /volumes/" + id + "}, {size_mib: 1024, target: /volumes/disk-2}]",
			says: []string{"fw_type: ignored", "limited to 128 MiB", "/volumes/" + id, "/volumes/disk-2"},
		},
		{name: "words stay text", text: command, files: beside("runcmd: [[echo, yes, 010, 1e3, 1.10, null, '']]"), want: ourContainer + "command: [echo, 'yes', '010', '1e3', '1.10', 'null', '']"},
		{
			name: "runcmd as text", text: command, files: beside("packages: [a]\nruncmd:\n- echo $HOME\n- [b]"),
			want: ourContainer + "command: [/bin/sh, -c, echo $HOME]", says: []string{`ignored: "packages"`, "line 4, column 3: ignored", "/bin/sh runs it"},
		},
		{name: "no runcmd", text: command, files: beside("---\n#cloud-config\n...\n"), want: ourContainer},
		{name: "working directory", text: command, files: map[string]string{"c": "runcmd: [[a]]"}, want: ourContainer + "command: [a]"},
		{
			name: "both directories", text: command, files: map[string]string{"c": "runcmd: [[a]]", "dir/c": "runcmd: [[b]]"},
			want: ourContainer + "command: [b]", says: []string{"working directory"},
		},
		{name: "no cloud-init file", text: command, says: []string{"dir/My_App.yaml", "line 4", `"c" does not exist`}},
		{name: "empty cloud-init file", text: command, files: beside("\n"), says: []string{"the file is empty"}},
		{name: "mapping in runcmd", text: command, files: beside("runcmd: [[echo, a: b]]"), says: []string{"quotes"}},
		{name: "source without a type", text: vm + "disks: [" + boot + ", {size: 5, source: {source: data}}]", says: []string{"would be empty"}},
		{name: "misspelt source", text: vm + "disks: [" + boot + ", {size: 5, sorce: {type: volume, source: data}}]", says: []string{"did you mean source?"}},
		{name: "empty boot disk", text: vm + "disks: [{size: 5, bootable: true}]", says: []string{"cannot be booted"}},
		{name: "no boot disk", text: vm + "disks: [{size: 5}]", says: []string{"needs a bootable disk"}},
		{name: "size overflows", text: container + "disks: [{size: 18014398509481985}]", says: []string{"disks[0].size: must be"}},
		{name: "unknown type", text: "vm_type: xen", says: []string{"qemu or docker"}},
		{name: "problems have their key", text: "vm_type: docker\nimage_name: a\nrequirements:\n  node_id: n1", says: []string{"line 4, column 12: requirements.node_id:"}},
	})
}

func TestValsov(t *testing.T) {
	task := func(keys string) string {
		return `[{"Name": "a", "Image": "app", "Cpu": 1, "Memory": 134217728,` + "\n" + keys + "}]"
	}
	const ours, cnci = "name: a\nkind: container\nimage: app\n", "tenant's CNCI"
	checkWorkloads(t, []example{
		{
			name: "any letter case, rounded up", text: "[\n\t{\"NAME\":\"Ä_b\",\"image\":\"r\\/app\",\"cpu\":0.2501,\"memory\":67108865,\"dISK\":1,\"restartpolicy\":\"unless-stopped\",\"portBindings\":null}\n]",
			want: "name: a-b\nkind: container\nimage: r/app\non_exit: restart\nrequirements: {vcpus: 0.251, memory_mib: 65, disk_mib: 1}", says: []string{"becomes the name a-b"},
		},
		{name: "no brackets", text: `{"Name": "a", "Image": "app", "Cpu": 1, "Memory": 134217728}`, want: ours},
		{name: "exact fraction, repeated key", text: task(`"cpu": 2.007`), want: ours + "requirements: {vcpus: 2.007}", says: []string{"the last one counts"}},
		{
			name: "tiny", text: `[{"Name": "a", "Image": "app", "Cpu": 0.0001, "Memory": 512}]`,
			want: ours + "requirements: {vcpus: 0.01, memory_mib: 6}", says: []string{"minimum of 0.01", "for 512 MiB, write 536870912", "minimum of 6 MiB"},
		},
		{
			name: "zeros, and no names", text: `[{"Image": "r:5000/app:1", "Cpu": 0, "Memory": 0}, {"Name": "app", "Image": "app", "Cpu": 1, "Memory": 134217728}]`,
			want: "workloads: [{name: app-1, kind: container, image: 'r:5000/app:1'}, {name: app, kind: container, image: app}]",
			says: []string{"named app-1", "1 vCPU", "128 MiB"},
		},
		{name: "restart count", text: task(`"RestartPolicy": "on-failure:3"`), want: ours + "on_exit: restart-on-failure", says: []string{"count is ignored"}},
		{name: "unknown key", text: task(`"Env": ["A=b"], "RestartPolicy": "no"`), want: ours, says: []string{`line 2, column 1: ignored: "Env"`}},
		{
			name: "bindings", text: task(`"ExposedPorts": ["80", "91"], "PortBindings": {"80/tcp": "8080", "53/UDP": "", "90-92": "190-192", "27017": 27017}`),
			want: ours + "ports: [{port: 27017, published: 27017}, {port: 53, protocol: udp}, {port: 80, published: 8080}, {port: 90-92, published: 190}]", says: []string{cnci},
		},
		{
			name: "exposed ports as a set", text: task(`"ExposedPorts": {"1:53/udp": {}, "70-79": {}}`),
			want: ours + "ports: [{port: 53, protocol: udp}]", says: []string{"before the colon", "ciao chooses", "only inside"},
		},
		{name: "names collide", text: "[{\"Name\": \"a_b\", \"Image\": \"x\"},\n{\"Name\": \"A.B\", \"Image\": \"x\"}]", says: []string{"specs.json", "line 2", "both become the name a-b"}},
		{name: "no image", text: `[{"Name": "a", "Imgae": "x"}]`, says: []string{"[0].Image: a container needs an image", "did you mean Image?"}},
		{name: "negative", text: `[{"Image": "x", "Cpu": -1, "Memory": -1, "Disk": -1}]`, says: []string{"Cpu: must be", "Memory: must be", "Disk: must be"}},
		{name: "sctp", text: task(`"ExposedPorts": ["9/sctp"]`), says: []string{"tcp or udp"}},
		{name: "host port twice", text: task(`"PortBindings": {"1": "80", "2": "80"}`), says: []string{"PortBindings.2: this port is already published"}},
		{name: "unknown policy", text: task(`"RestartPolicy": "often"`), says: []string{"unless-stopped"}},
	})
}

func TestCaravela(t *testing.T) {
	for _, e := range []example{
		{
			name: "order and values",
			text: "z: {image: a, memory: 64, cpus: 2, cpu_power: high, group_policy: co-location, args: [yes, 010, 1e3, null]}\n" +
				"x-ray:\n  image: b\n  memory: 8\n  group_policy: spread\n  ports:\n  - 22:22\n  - 80\n  - 53/udp\n  - 0:81/tcp\n  - 7053:53/udp",
			want: `containers: [{name: z, image: a, memory_mib: 64, cpus: 2, cpu_class: high, colocate: true, args: ["yes", "010", "1e3", "null"]}, {name: x-ray, image: b, memory_mib: 8, ports: [` +
				`{port: 22, published: 22, protocol: tcp}, {port: 80, protocol: tcp}, {port: 53, protocol: udp}, {port: 81, protocol: tcp}, {port: 53, published: 7053, protocol: udp}]}]`,
		},
		{
			name: "notes", text: "My_DB: {image: a, name: other, env: {}, ports: [27017:27017]}\nx-base: {memory: 1}",
			want: "containers: [{name: my-db, image: a, memory_mib: 128, ports: [{port: 27017, published: 27017, protocol: tcp}]}]",
			says: []string{"name my-db", "128 MiB", "My_DB.name: ignored", `ignored: "env"`, "x-base: ignored"},
		},
		{name: "anchors", text: "a: &a {image: a, memory: 9}\nb: {<<: *a}", want: "containers: [{name: a, image: a, memory_mib: 9}, {name: b, image: a, memory_mib: 9}]"},
		{name: "bad values", text: "a:\n  image: a\n  cpu_power: fast\n  group_policy: near\n  ports: ['70000:1', '1:0']", says: []string{"line 3", "low or high", "spread or co-location", "a.ports[0]", "a.ports[1]"}},
		{name: "no image", text: "a: {image: a}\nb: {cpus: 1}", says: []string{"line 2, column 4: b.image:"}},
		{name: "a container twice", text: "a: {image: a}\na: {image: b}", says: []string{"line 2", "given twice"}},
		{name: "empty", text: "{}", says: []string{"no container"}},
		{name: "Intel's", text: "vm_type: qemu", says: []string{"`ciao create workload FILE`"}},
		{name: "valsov's", text: `[{"Image": "a"}]`, says: []string{"`ciao apply -f FILE`"}},
		{name: "a cluster's", text: "name: a\nkind: container", says: []string{"`ciao apply -f FILE`"}},
	} {
		t.Run(e.name, func(t *testing.T) {
			got, notes, err := foreign.ParseRequest("r.yml", []byte(e.text))
			if !e.check(t, notes, err) {
				return
			}
			want, _, err := foreign.ParseRequest("want", []byte(e.want))
			if diff := cmp.Diff(want, got); diff != "" || err != nil {
				t.Errorf("%v (-want +got): %s", err, diff)
			}
		})
	}
}

func TestOwnFilesAreNotForeign(t *testing.T) {
	for _, text := range []string{
		"name: a\nkind: vm\ndisks: []", "x-base: {image: a}", "x-base: {image: a}\nworkloads: []", "services: {web: {image: a}}",
		`[{"name": "a", "kind": "container", "image": "a"}]`, "- {name: a, image: a}",
	} {
		documents, err := yamlfile.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if format := foreign.Recognize(documents[0]); format != "" {
			t.Errorf("%q is taken for %s", text, format)
		}
	}
}

// FuzzTranslate checks that any file is refused as invalid, or becomes something that ciao accepts.
func FuzzTranslate(f *testing.F) {
	f.Add("vm_type: docker\nimage_name: a\ncloud_init: c\ndisks: [{size: 1, source: {type: image, source: a}}]", "runcmd: [[a, 1], b]")
	f.Add("vm_type: qemu\nfw_type: efi\nimage_id: a\ncloud_init: c\ndefaults: {vcpus: 1, mem_mb: 1}", "---\n#cloud-config\n...")
	f.Add(`[{"name":"A","Image":"a","Cpu":0.5,"Disk":1,"ExposedPorts":{"1/udp":{}},"PortBindings":{"2-3":"4-5"}},{"Image":""}]`, "")
	f.Add("a: &a {image: a, args: [b], ports: [1:2/udp], cpus: 1, memory: 1}\nb: *a", "")
	f.Fuzz(func(t *testing.T, text, companion string) {
		workloads, _, err := translate(text, map[string]string{"c": companion})
		request, notes, requestErr := foreign.ParseRequest("r.yml", []byte(text))
		for _, err := range []error{err, requestErr} {
			if err != nil && !errors.Is(err, cluster.ErrInvalid) {
				t.Errorf("not of class invalid: %v", err)
			}
		}
		for _, w := range workloads {
			if invalid := w.Spec.Validate(); err == nil && (invalid != nil || !cluster.ValidName(w.Name)) {
				t.Errorf("workload %q: %v", w.Name, invalid)
			}
		}
		if len(notes) == 0 {
			return
		}
		for _, c := range request.Containers {
			if err := c.Validate(); err != nil {
				t.Errorf("container %q: %v", c.Name, err)
			}
		}
		encoded, _ := json.Marshal(request)
		printed, _ := yamlfile.FromJSON(encoded)
		again, _, err := foreign.ParseRequest("again", printed)
		if diff := cmp.Diff(request, again, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Errorf("%s is not read back: %v %s", printed, err, diff)
		}
	})
}
