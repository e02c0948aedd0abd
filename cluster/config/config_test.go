package config

//test:race release

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/ciaocloud/ciao/cluster"
)

const minimal = `api_version: ciao/v1
name: lab
scheduler:
  addresses: ["198.51.100.1:8888"]
network:
  underlay: ciao_br
`

func TestMinimalClusterFileGetsDefaults(t *testing.T) {
	c, err := Parse("cluster.yaml", []byte(minimal))
	if err != nil {
		t.Fatal(err)
	}
	if c.Controller.Listen != ":8889" || c.Scheduler.CPURatio != 16 || c.Scheduler.MemoryRatio != 1 || c.Scheduler.DiskRatio != 2 || c.Scheduler.Placement != FirstFit || c.TimeScale != 1 {
		t.Errorf("defaults are missing: %+v", c)
	}
	if got := time.Duration(c.Controller.CNCIIdle); got != 5*time.Minute {
		t.Errorf("cnci_idle = %s, want 5m", got)
	}
}

func TestValueThatIsCommentedOutMeansTheDefault(t *testing.T) {
	c, err := Parse("cluster.yaml", []byte(minimal+"log_level: #debug\ncontroller:\n  listen: #:9000\n"))
	if err != nil || c.LogLevel != "info" || c.Controller.Listen != ":8889" {
		t.Errorf("log_level = %q, listen = %q, %v", c.LogLevel, c.Controller.Listen, err)
	}
}

func TestControllersAddressIsWhereItListens(t *testing.T) {
	for listen, want := range map[string]string{
		"": "", "listen: ':8889'": "", "listen: 0.0.0.0:8889": "", "listen: '[::]:8889'": "",
		"listen: 198.51.100.1:8889": "198.51.100.1:8889", "listen: ctl:1, address: ctl.example:8889": "ctl.example:8889",
	} {
		c, err := Parse("cluster.yaml", []byte(minimal+"controller: {"+listen+"}\n"))
		if err != nil || c.Controller.Address != want {
			t.Errorf("%q: address %q, %v, want %q", listen, c.Controller.Address, err, want)
		}
	}
}

func TestFormatIsReadBack(t *testing.T) {
	want, err := Parse("cluster.yaml", []byte(minimal))
	if err != nil {
		t.Fatal(err)
	}
	want.CNCI.Instance, want.Launcher.Labels = "id", map[string]string{"zone": "a"}
	data, err := Format(want)
	if err != nil {
		t.Fatal(err)
	}
	got, err := Parse("again.yaml", data)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("the file is read back differently (-want +got):\n%s", diff)
	}
}

// etcd is a cluster file with something about the store.
func etcd(lines string) string { return minimal + "controller:\n  store:\n    " + lines + "\n" }

func TestStoreInAnEtcdCluster(t *testing.T) {
	c, err := Parse("cluster.yaml", []byte(etcd("endpoints: [https://10.0.0.1:2379, https://etcd-2:2379]\n    ca: /ca.pem\n    certificate: /c.pem\n    key: /k.pem")))
	if err != nil {
		t.Fatal(err)
	}
	want := Store{
		Endpoints: []string{"https://10.0.0.1:2379", "https://etcd-2:2379"}, Prefix: "ciao/lab", CA: "/ca.pem", Certificate: "/c.pem", Key: "/k.pem",
	}
	if diff := cmp.Diff(want, c.Controller.Store); diff != "" {
		t.Errorf("(-want +got): %s", diff)
	}
	if _, err := Parse("cluster.yaml", []byte(etcd("endpoints: [http://127.0.0.1:2379, http://localhost:2379]"))); err != nil {
		t.Errorf("plain connections that stay on the machine: %v", err)
	}
}

func TestBadClusterFiles(t *testing.T) {
	for _, test := range []struct{ name, file, want string }{
		{"empty", "", "the file is empty"},
		{"newer version", "api_version: ciao/v2\nfuture: 1\n", "use a program as new as the file"},
		{"unknown key", minimal + "shceduler: {}\n", `line 7, column 1: "shceduler" is not a key of this file; did you mean scheduler?`},
		{"wrong type", minimal + "time_scale: fast\n", "line 7, column 13"},
		{"repeated key", minimal + "name: other\n", "name"},
		{"not a number", minimal + "time_scale: .nan\n", "time_scale"},
		{"impossible value", minimal + "time_scale: 1000\n", "line 7, column 13: time_scale: must be from 1 to 100"},
		{"bad address", strings.Replace(minimal, "198.51.100.1:8888", "198.51.100.1", 1), "line 4, column 15: scheduler.addresses[0]"},
		{"relative path", minimal + "pki:\n  directory: pki\n", "line 8, column 14: pki.directory"},
		{"bad duration", minimal + "controller:\n  cnci_idle: soon\n", `"soon" is not a duration`},
		{"not YAML", "api_version: [", "line"},
		{"two documents", minimal + "---\nx: 1\n", "one YAML document"},
		{"role", minimal + "launcher:\n  roles: [storage]\n", `"storage" is not a role of a node`},
		{"kind", minimal + "launcher:\n  kinds: [process, boat]\n", `line 8, column 20: launcher.kinds[1]: "boat" is not a kind of instances`},
		{"kind that is nobody's to choose", minimal + "launcher:\n  kinds: [cnci]\n", `"cnci" is not a kind of instances`},
		{"the whole node", minimal + "launcher:\n  processes: {paths: [/]}\n", `launcher.processes.paths[0]: "/" must be the absolute path of a directory other than /`},
		{"a path that climbs", minimal + "launcher:\n  processes: {paths: [/opt/../etc]}\n", "must be the absolute path"},
		{"placement", strings.Replace(minimal, "scheduler:\n", "scheduler:\n  placement: best\n", 1), `line 4, column 14: scheduler.placement: "best" is not a placement policy`},
		{"metrics without a port", minimal + "launcher:\n  metrics: localhost\n", `line 8, column 12: launcher.metrics: "localhost" is not an address`},
		{"label", minimal + "launcher:\n  labels: {zone: " + strings.Repeat("a", 256) + "}\n", "line 8, column 18: launcher.labels.zone: must have"},
		{"way out", minimal + "  external: none\n", `line 7, column 13: network.external: "none" is not an egress mode; use own or shared`},
		{"a shared address that is not used", minimal + "  external: shared\n  isolated: true\n", "network.external: shared needs the machine's own address"},
		{"endpoint without a port", etcd("endpoints: [https://etcd]"), `"https://etcd" is not an endpoint`},
		{"endpoint without a scheme", etcd("endpoints: [10.0.0.1:2379]"), "is not an endpoint"},
		{"endpoint with a path", etcd("endpoints: [https://10.0.0.1:2379/v3]"), "is not an endpoint"},
		{"endpoint of another kind", etcd("endpoints: [ftp://10.0.0.1:2379]"), "use https://HOST:PORT"},
		{"endpoint in the clear", etcd("endpoints: [https://10.0.0.1:2379, http://10.0.0.2:2379]"), "line 9, column 40: controller.store.endpoints[1]"},
		{"authority without endpoints", etcd("ca: /ca.pem"), "name its members in controller.store.endpoints"},
		{"authority without TLS", etcd("endpoints: ['http://[::1]:2379']\n    ca: /ca.pem"), "is for https endpoints"},
		{"relative authority", etcd("endpoints: [https://a:2379]\n    ca: ca.pem"), "must be an absolute path"},
		{"certificate without its key", etcd("endpoints: [https://a:2379]\n    certificate: /c.pem"), "name both files or none"},
		{"memory with endpoints", etcd("memory: true\n    endpoints: [https://10.0.0.1:2379]"), "controller.store.memory: cannot be combined with controller.store.endpoints"},
		{"memory with Ceph", etcd("memory: true") + "storage: {ceph: {pool: rbd}}\n", "controller.store.memory: cannot be combined with storage.ceph"},
		{"prefix without endpoints", etcd("prefix: a"), "controller.store.prefix: belongs to an etcd cluster"},
		{"prefix with a slash", etcd("endpoints: [https://a:2379]\n    prefix: /a"), "no slash at either end"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := Parse("cluster.yaml", []byte(test.file))
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Fatalf("error = %v, want it to contain %q", err, test.want)
			}
			if !errors.Is(err, cluster.ErrInvalid) {
				t.Errorf("error %v is not of class invalid", err)
			}
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("error is not one line: %q", err)
			}
		})
	}
}

func TestWorkloadFiles(t *testing.T) {
	const good = "name: web\nkind: container\nimage: busybox\n"
	workload, err := ParseWorkload("web.yaml", []byte(good+"requirements: {vcpus: 0.5, memory_mib: 64, labels: {zone: a}}\nstop_grace: 2s\nulimits: {nofile: 64}\nsysctls: {kernel.msgmax: 9000}\nports: [{port: 80}, {port: 8080, address: external-ip, published: 80, protocol: udp}]\n"))
	if err != nil {
		t.Fatal(err)
	}
	if workload.Spec.Requirements.VCPUs != 500 || workload.Spec.Requirements.Pids != cluster.DefaultPids || workload.Visibility != cluster.Private ||
		workload.Spec.Requirements.Labels["zone"] != "a" || workload.Spec.Ulimits["nofile"] != (cluster.Ulimit{Soft: 64, Hard: 64}) {
		t.Errorf("workload = %+v", workload)
	}
	for _, test := range []struct{ name, file, want string }{
		{"unknown key", good + "memory: 1\n", `line 4, column 1: "memory" is not a key of this file; did you mean memory_mib, which belongs into requirements?`},
		{"unknown kind", "name: web\nkind: pod\nimage: b\n", `line 2, column 7: kind: "pod" is not a kind`},
		{"no image", "name: web\nkind: container\n", "image: a container needs"},
		{"too little memory", good + "requirements:\n  memory_mib: 1\n", "line 5, column 15: requirements.memory_mib: must be from"},
		{"negative memory", good + "requirements:\n  memory_mib: -1\n", "requirements.memory_mib: must be from"},
		{"labels of the wrong type", good + "requirements: {labels: zone}\n", "line 4, column 24"},
		{"bad name", "name: Web!\nkind: container\nimage: b\n", `line 1, column 7: name: "Web!"`},
		{"wrong type", good + "command: ls\n", "line 4, column 10"},
		{"a port as docker has them", good + "ports: ['8080:80']\n", `ports[0]: must be a mapping, such as {port: 80, published: 8080}, and is "8080:80"`},
		{"a volume as docker has them", good + "volumes:\n- data:/data\n", "must be a mapping, such as {volume: data, target: /data}, and is"},
		{"no space", good + "requirements: {memory_mib:64}\n", `line 4, column 16: "memory_mib:64" is not a key of requirements: a key needs a colon and a space after it`},
		{"a port beyond", good + "ports:\n- port: 80\n- port: 70000\n", "line 6, column 9: ports[1].port: must be from 1 to 65535"},
		{"a port of the wrong type", good + "ports: [http]\n", "line 4, column 9"},
		{"a port with an unknown key", good + "ports: [{port: 80, host: 8080}]\n", `line 4, column 20: "host" is not a key of ports[0]`},
		{"bad vcpus", good + "requirements: {vcpus: many}\n", "not a number of vCPUs"},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := ParseWorkload("web.yaml", []byte(test.file))
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Fatalf("error = %v, want it to contain %q", err, test.want)
			}
		})
	}
}

func TestManifests(t *testing.T) {
	const good = "workloads:\n  - {name: web, kind: container, image: busybox}\ninstances:\n  - {name: front, workload: web, count: 2}\n"
	m, err := ParseManifest("m.yaml", []byte(good+"  - {name: back, workload: other}\n"))
	if err != nil {
		t.Fatal(err)
	}
	if names := append(m.Instances[0].Names(), m.Instances[1].Names()...); !slices.Equal(names, []string{"front-1", "front-2", "back"}) {
		t.Errorf("names are %v", names)
	}
	for _, test := range []struct{ name, file, want string }{
		{"empty", "", "the file is empty"},
		{"unknown key", good + "further: 1\n", `line 5, column 1: "further" is not a key of this file, which has name, workloads, instances, services, jobs`},
		{"of Kubernetes", "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\n", "line 1, column 1: this is a file for Kubernetes"},
		{"of Docker Compose", "services: {web: {image: nginx}}\n", "this is a file for Docker Compose"},
		{"workloads by name", "workloads: {web: {image: b}}\n", "line 1, column 12: workloads: must be a list, such as [{name: web, kind: container, image: busybox}], and is a mapping"},
		{"bad workload", "workloads:\n  - {name: web, kind: pod, image: b}\n", `line 2, column 23: workloads[0].kind: "pod"`},
		{"workload twice", "workloads:\n  - &w {name: web, kind: container, image: b}\n  - *w\n", "workloads[1].name: \"web\" is already used"},
		{"instance twice", good + "  - {name: front-2, workload: web}\n", `instances[1].name: "front-2" is the name of another`},
		{"no workload", "instances: [{name: x}]\n", "instances[0].workload: is missing"},
		{"none", "instances: [{name: x, workload: w, count: -1}]\n", "instances[0].count: must be from 1"},
		{"bad name", "instances: [{name: X, workload: w}]\n", `instances[0].name: "X" is not a name`},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := ParseManifest("m.yaml", []byte(test.file))
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Fatalf("error = %v, want it to contain %q", err, test.want)
			}
		})
	}
}

func TestLoadBoundsTheFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "huge.yaml")
	if err := os.WriteFile(name, make([]byte, MaxFile+1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(name); !errors.Is(err, cluster.ErrTooLarge) {
		t.Errorf("error = %v, want too large", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(minimal))
	f.Add([]byte("name: web\nkind: container\nimage: busybox\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = Parse("f", data)
		_, _ = ParseWorkload("f", data)
	})
}

func TestEmptyNewUsersAdmitsNobody(t *testing.T) {
	const web = "web: {url: 'https://a.org', oidc: {issuer: 'https://id.a.org', client_id: ciao, "
	for text, closed := range map[string]bool{
		"new_users: ": true, "new_users: {}": true, "new_users: {domains: }": true, "new_users: {domains: [], claims: {}}": true,
		"": false, "new_users: {domains: [], claims: {groups: [a]}}": false,
	} {
		c, err := Parse("f", []byte(minimal+web+text+"}}"))
		if domains := c.Web.OIDC.NewUsers.Domains; err != nil || (len(domains) > 0) != closed {
			t.Errorf("%q: the domains are %v, %v", text, domains, err)
		}
	}
}

func TestProxyIsCheckedButNotRepeated(t *testing.T) {
	for keys, valid := range map[string]bool{
		`proxy: "http://me:hunter2%2F@proxy:3128/"`:                                 true,
		`proxy: "https://[fd00::1]", no_proxy: [.corp.test, 10.0.0.0/8, "fd00::2"]`: true,
		`proxy: "me:hunter2@proxy:3128"`:                                            false,
		`proxy: "socks5://me:hunter2@proxy"`:                                        false,
		`proxy: "http://me:12/hunter2@proxy"`:                                       false,
		`proxy: "http://me:#hunter2@proxy"`:                                         false,
		`proxy: "http://me:hunter2%@proxy"`:                                         false,
		`proxy: "http://me:hunter2@proxy:99999"`:                                    false,
		`proxy: ["http://me:hunter2@proxy"]`:                                        false,
		`proxy: "http://proxy", no_proxy: ["http://s3.test"]`:                       false,
		`no_proxy: [corp.test]`:                                                     false,
	} {
		_, err := Parse("file", []byte("api_version: ciao/v1\nname: a\nscheduler: {addresses: ['a:1']}\nnetwork: {underlay: eth0, "+keys+"}\n"))
		if valid != (err == nil) || err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v", keys, err)
		}
	}
}
