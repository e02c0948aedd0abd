package compose

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/require"
)

// granted reads grants of the form NAME SOURCE NODE…, in which a writable directory ends in +.
func granted(lines ...string) Grants {
	grants := Grants{Tenant: "blue"}
	for _, line := range lines {
		words := strings.Fields(line)
		g := Grant{Name: words[0], Nodes: words[2:]}
		if g.Device = words[1]; g.Validate() != nil {
			g.Device = ""
			g.Directory, g.Writable = strings.CutSuffix(words[1], "+")
		}
		grants.All = append(grants.All, g)
	}
	return grants
}

// outcome returns the refusal of a project, or else the grants that its service a uses, and what it
// reports.
func outcome(t *testing.T, p *Project, err error) []string {
	if err != nil {
		return []string{"refused: " + err.Error()}
	}
	spec := specOf(t, p, "a")
	return []string{fmt.Sprint(spec.HostMounts, spec.Devices, " warnings:", p.Warnings, " notes:", p.Notes)}
}

func withKeys(t *testing.T, keys string) *Project {
	return load(t, files{"compose.yaml": "services: {a: {image: a, " + keys + `}}
volumes: {bound: {driver_opts: {type: none, o: "bind,ro", device: /tank/media/}}}`}.write(t))
}

func reserve(request string) string {
	return "deploy: {resources: {reservations: {devices: [{" + request + "}]}}}"
}

func TestGrantsAreMatched(t *testing.T) {
	grants := granted("media /tank/media nas", "inbox /tank/media/in+ nas", "gone /tank/gone", "other-video /dev/dri big", "video /dev/dri nas",
		"usb /dev/bus/usb nas", "stick /dev/serial/by-id/usb-A nas", "gpu0 nvidia.com/gpu=0 big", "gpu1 nvidia.com/gpu=1 big",
		"amd amd.com/gpu=all red", "tpu example.org/tpu=a big")
	const both, second, create = "[] [{gpu0   false} {gpu1   false}]", "[] [{gpu1   false}]", "refused…`ciao create grant "
	for _, c := range [][2]string{
		{"volumes: ['/tank/media/:/m/:ro,z,rslave']", "[{media  /m true}] []…/tank/media: from the grant media (/tank/media on nas)"},
		{"volumes: [{type: bind, source: /tank//media/in/a b, target: /m/, bind: {create_host_path: false}}]", "[{inbox a b /m false}]"},
		{"volumes: [{type: volume, source: bound, target: /m, volume: {subpath: tv}}]", "[{media tv /m true}]"},
		{"volumes: ['/tank/media/in:/m'], deploy: {update_config: {order: start-first}}", "[{inbox…stops before"},
		{"volumes: ['/tank/media:/m']", create + "media-2 --tenant blue --node nas --directory /tank/media --writable`"},
		{"volumes: ['/tank/media/../x:/m:ro']", create + "x --tenant blue --node NODE --directory /tank/x`"},
		{`volumes: ["/tank/media's:/m"]`, `[] [] warnings:[compose…empty volume…--directory '/tank/media'\''s' --writable` + "`] notes"},
		{"volumes: ['/tank/app/a.yml:/a.yml:ro']", create + "app …--directory /tank/app`"},
		{"volumes: ['/tank/x:/in', '/tank/x:/out:ro']", "[] []"},
		{"volumes: ['/tank/gone:/m:ro']", "refused…has no node left…`ciao update grant gone --tenant blue --add-node NODE`"},
		{"volumes: ['/run/udev:/run/udev:ro', '/dev/shm:/transcode']", "[] []…not mounted…a tmpfs"},

		{"devices: [/dev/dri/renderD128], volumes: ['/tank/media:/m:ro']", "[{media  /m true}] [{video renderD128  false}]"},
		{"devices: ['/dev/dri/:/dev/dri/:rwm'], x-ciao: {requirements: {hostname: NAS}}", "[] [{video   false}]"},
		{"devices: [/dev/bus/usb], volumes: ['/dev/bus/usb:/dev/bus/usb:ro'], device_cgroup_rules: ['c 189:* rmw']", "[] [{usb   false}]"},
		{"devices: ['/dev/serial/by-id/usb-A:/dev/ttyACM0']", "[] [{stick  /dev/ttyACM0 false}]"},
		{"devices: ['/dev/bus/usb/1:r', {source: /dev/bus/usb/2, target: /dev/b, permissions: rm}]", "[] [{usb 1  true} {usb 2 /dev/b true}]"},
		{"devices: [example.org/tpu=a]", "[] [{tpu   false}]"},
		{"devices: [/dev/bus/usb, /dev/apex_0]", create + "apex-0 --tenant blue --node nas --device /dev/apex_0`"},
		{"devices: [/dev/bus/usb], gpus: [{driver: amd}]", "refused…grant amd, which is not for nas"},

		{"gpus: all", both},
		{"devices: [nvidia.com/gpu=all]", both},
		{"runtime: nvidia", both},
		{"runtime: nvidia, environment: [NVIDIA_VISIBLE_DEVICES=1]", second},
		{"runtime: nvidia, environment: [NVIDIA_VISIBLE_DEVICES=void]", "[] []"},
		{"environment: [NVIDIA_VISIBLE_DEVICES=all]", "[] []"},
		{"gpus: [{driver: amd, count: 2}]", "[] [{amd   false}]"},
		{reserve("capabilities: [gpu]"), both},
		{"runtime: nvidia, " + reserve("driver: nvidia, count: 1, capabilities: [compute, video]"), "[] [{gpu0   false}]"},
		{reserve("device_ids: ['1'], capabilities: [gpu]"), second},
		{reserve("driver: cdi, device_ids: [nvidia.com/gpu=1], capabilities: [gpu]"), second},
		{reserve("driver: nvidia, count: 3, capabilities: [gpu]"), create + "gpu …--device nvidia.com/gpu=all`"},
		{"gpus: [{driver: amd, device_ids: ['0']}]", create + "gpu-0 …--device amd.com/gpu=0`"},
	} {
		t.Run(c[0], func(t *testing.T) {
			p := withKeys(t, c[0])
			wantLines(t, outcome(t, p, p.Retranslate(nil, grants, false)), c[1])
		})
	}
}

func TestNoCommandForWhatCannotBeGranted(t *testing.T) {
	for _, keys := range []string{
		"runtime: NVIDIA", "devices: [/dev/mem]", "devices: [/dev/sda1]", "devices: [ttyUSB0]", "devices: ['/dev/a:/dev/b:x']", "devices: ['a.org/b=c:/dev/d']",
		"volumes: ['/dev:/dev']", "volumes: ['/etc/ciao-absent:/a:ro']", "volumes: ['/tank/docker.sock:/a']", "volumes: ['/tank/a.yml:/a.yml:ro']",
		"gpus: [{device_ids: ['a b']}]", "gpus: [{count: -2}]", reserve("capabilities: [tpu]"),
	} {
		p, err := Load(t.Context(), files{"compose.yaml": "services: {a: {image: a, " + keys + "}}"}.write(t))
		if err == nil {
			err = p.Retranslate(nil, granted(), false)
		}
		if err == nil || strings.Contains(err.Error(), "--tenant") {
			t.Errorf("%s: %v", keys, err)
		}
	}
}

func TestOnlyAbsolutePathsMatch(t *testing.T) {
	options := files{"data/key": "private", "base.yaml": "services: {b: {image: a, volumes: ['$DIR/data/key:/key', './data:/base']}}", "compose.yaml": `
services:
  a: {extends: {file: base.yaml, service: b}, volumes: ["$DIR/data:/absolute", "./data:/relative", "bound:/bound"]}
volumes: {bound: {driver_opts: {o: bind, device: ./data}}}`}.write(t)
	options.Environ = []string{"DIR=" + options.WorkingDir}
	p := load(t, options)
	wantLines(t, outcome(t, p, p.Retranslate(nil, granted("g "+filepath.Dir(options.WorkingDir)+"+ nas"), false)),
		"[{g shop/data/key /key false} {g shop/data /absolute false}]")
	for _, f := range p.Source(func(string) bool { return false }).Files {
		if f.Name == "data/key" {
			t.Error("a granted file was read from the user's machine")
		}
	}
}

func TestGrantsLeaveDeployedServicesAlone(t *testing.T) {
	copies := []Copy{{Name: "shop-mount-tank-media", Project: "shop", Volume: true, Folder: cluster.VolumeFolder{Path: "/tank/media"}}}
	p := withKeys(t, "volumes: ['/tank/media:/m:ro']")
	wantLines(t, outcome(t, p, p.Retranslate(copies, granted(), false)), "[] [] warnings:[] …kept in volume")
	p = withKeys(t, "volumes: ['/tank/media:/m:ro', '/tank/media/tv:/tv']")
	wantLines(t, outcome(t, p, p.Retranslate(copies, granted("media /tank nas"), false)), "[] [] warnings:[] …stays in its volume")

	p, grants := withKeys(t, "devices: [/dev/dri]"), granted("old /dev/dri nas", "used /dev/dri big")
	grants.Homes = map[string][]string{"shop-a": {"big"}}
	wantLines(t, outcome(t, p, p.Retranslate(nil, grants, false)), "[] [{used ")
}

func TestSeveralGrantsContainAPath(t *testing.T) {
	p, grants := withKeys(t, "volumes: ['/tank/db:/db']"), granted("all /tank+ nas", "later /tank/db nas", "other /tank/db+ big")
	wantLines(t, outcome(t, p, p.Retranslate(nil, grants, false)), "refused…other on big…all on nas…hostname")
	grants.Homes = map[string][]string{"shop-a": {"nas"}}
	wantLines(t, outcome(t, p, p.Retranslate(nil, grants, false)), "[{all db /db false}]")

	p = withKeys(t, "volumes: ['/tank:/all', '/tank/db:/db']")
	wantLines(t, outcome(t, p, p.Retranslate(nil, granted("db /tank/db+ nas big"), false)), "[{db …does not share files with the granted /tank/db")
}

func TestWithoutKnownGrants(t *testing.T) {
	p := withKeys(t, "devices: [/dev/dri], volumes: ['/tank/media:/m:ro']")
	wantLines(t, outcome(t, p, p.TranslateOffline()), "[] [{dri   false}]…a guess…shown without grants")
	wantLines(t, outcome(t, p, p.Retranslate(nil, Grants{Unsupported: true}, false)), "refused…upgrade the cluster…upgrade the cluster")
}

// hungMachine fails a test that touches a path with a certain text.
type hungMachine struct {
	machine.Machine
	t    *testing.T
	text string
}

func (m *hungMachine) touch(path string) string {
	if strings.Contains(path, m.text) {
		m.t.Errorf("%s was touched", path)
	}
	return path
}

func (m *hungMachine) Stat(path string) (fs.FileInfo, error) { return m.Machine.Stat(m.touch(path)) }

func (m *hungMachine) EvalSymlinks(path string) (string, error) {
	return m.Machine.EvalSymlinks(m.touch(path))
}

func TestGrantedAndUnneededPathsAreNotTouched(t *testing.T) {
	options := files{"compose.yaml": `services:
  a: {image: a, volumes: ["/tank/hung:/a", "./hung:/b"], expose: [80], labels: {traefik.enable: "true", traefik.http.routers.a.rule: 'Host("a.example.com")'}}
  proxy: {image: traefik, profiles: [old], volumes: ["/tank/proxy:/etc/traefik:ro"]}`}.write(t)
	m, grants := &hungMachine{machine.Local(), t, "hung"}, granted("all /tank+ nas")
	options.Machine = m
	p, err := Outline(t.Context(), options)
	require.NoError(t, err)
	m.text = "tank"
	require.NoError(t, p.Retranslate(nil, grants, false))
	if len(p.FolderVolumes) != 2 {
		t.Errorf("down would find the volumes %v", p.FolderVolumes)
	}
	require.NoError(t, load(t, options).Retranslate(nil, grants, false))
}

func TestEmptyMountPointWithoutAGrant(t *testing.T) {
	p := withKeys(t, "volumes: ['"+t.TempDir()+":/m:ro']")
	wantLines(t, outcome(t, p, p.Retranslate(nil, granted(), false)), "[] [] warnings:[…is empty and has no grant…ciao create grant")
}
