package compose

import "testing"

func TestIneffectiveExtensions(t *testing.T) {
	wantLines(t, load(t, files{"compose.yaml": `x-ciao: {security_group: [], backup: false, on_lost: wait, shared: 1}
x-ciao-defaults: {x-ciao: {}}
x-cicd: 1
services:
  web:
    image: nginx
    x-ciao: {on_lost: wait}
    x-caio: {host: a.org}
    deploy: {x-ciao: {host: a.org}}
    volumes: [{type: volume, source: data, target: /data, x-ciao: {size_mib: 1}}]
volumes:
  data: {x-Cio: {size_mib: 1}}`}.write(t)).Warnings,
		"compose.yaml:9: services.web.deploy.x-ciao: has no effect here",
		"compose.yaml:10: services.web.volumes./data.x-ciao: has no effect here",
		"compose.yaml:8: services.web.x-caio: …did you mean x-ciao?",
		"compose.yaml:12: volumes.data.x-Cio: …did you mean x-ciao?",
		"compose.yaml:1: x-ciao.backup: has no effect at the top level",
		"compose.yaml:1: x-ciao.security_group: …did you mean security_groups?")
}

func TestEmptiedRestrictions(t *testing.T) {
	for keys, want := range map[string]string{
		"routes: [{host: a.org, port: 80, allow: }]":           "allow: …has no value",
		"routes: [{host: a.org, port: 80, allow: '${A:-}'}]":   "allow: …has no value",
		"routes: [{host: a.org, port: 80, allow: ['${A:-}']}]": "is not an address",
		"routes: [{host: a.org, port: 80, allow: []}]":         "allow: is empty",
		"routes: [{host: a.org, port: 80, path: '${A:-}'}]":    "path: …has no value",
		"security_groups: ": "has no value",
		"publish: ":         "has no value",
	} {
		t.Run(keys, func(t *testing.T) {
			wantLines(t, refusalOf(t, webWith("x-ciao: {"+keys+"}").write(t)), "compose.yaml:4: …"+want)
		})
	}
}

func TestStorageOfVolumes(t *testing.T) {
	const service = "services: {db: {image: db, volumes: ['own:/a', 'old:/b']}}\n"
	p := load(t, files{"compose.yaml": service + "volumes: {own: {x-ciao: {storage: ceph}}, old: {external: true, x-ciao: {storage: ceph}}}"}.write(t))
	if v := p.Files.Volumes[0]; v.Storage != "ceph" || v.SizeMiB != CephVolumeMiB || !v.DefaultSize {
		t.Errorf("got %+v, want a volume in Ceph of the default size", v)
	}
	wantLines(t, p.Warnings, "compose.yaml:2: volumes.old.x-ciao.storage: …ciao move --volume old --storage ceph")
	wantLines(t, refusalOf(t, files{"compose.yaml": service + "volumes: {own: {x-ciao: {storage: nfs}}, old: }"}.write(t)),
		"compose.yaml:2: volumes.own.x-ciao.storage: …use local or ceph")
}
