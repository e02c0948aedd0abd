package cluster

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestConfigurationIsValidated(t *testing.T) {
	files := func(targets ...string) (s WorkloadSpec) {
		for _, target := range targets {
			s.Files = append(s.Files, File{Target: target})
		}
		return s
	}
	options := func(o Options) WorkloadSpec { return WorkloadSpec{Options: o} }
	volume := func(s WorkloadSpec, target string, readOnly bool) WorkloadSpec {
		s.Volumes = []VolumeSpec{{Volume: "data", Target: target, ReadOnly: readOnly}}
		return s
	}
	vm := func(s WorkloadSpec, name, value string) WorkloadSpec {
		s.Kind, s.Environment = KindVM, map[string]string{name: value}
		return s
	}
	half := strings.Repeat("x", MaxFileBytes/2)
	secret := options(Options{Secrets: []string{"key"}})
	for name, c := range map[string]struct {
		spec WorkloadSpec
		want string // the path of the only problem
	}{
		"neighbours":         {files("/etc/a", "/etc/ab", "/device", "/run/secrets2"), ""},
		"relative":           {files("etc/a"), "files[0].target"},
		"dot dot":            {files("/etc/../proc/a"), "files[0].target"},
		"line break":         {files("/a\nb"), "files[0].target"},
		"long name":          {files("/" + strings.Repeat("a", 256)), "files[0].target"},
		"in /sys":            {files("/sys/a"), "files[0].target"},
		"among secrets":      {files("/var/run/secrets/a"), "files[0].target"},
		"above secrets":      {files("/run"), "files[0].target"},
		"twice":              {files("/a", "/a"), "files[1].target"},
		"nested":             {files("/a/b", "/a"), "files[1].target"},
		"setuid":             {options(Options{Files: []File{{Target: "/a", Mode: "4755"}}}), "files[0].mode"},
		"not base64":         {options(Options{Files: []File{{Target: "/a", Base64: true, Content: "?"}}}), "files[0].content"},
		"largest":            {options(Options{Files: []File{{Target: "/a", Content: half}, {Target: "/b", Content: half}}}), ""},
		"too large":          {options(Options{Files: []File{{Target: "/a", Content: half}, {Target: "/b", Content: half + "x"}}}), "files[1]"},
		"in a volume":        {volume(files("/data/a"), "/data", false), ""},
		"in a read-only one": {volume(files("/data/a"), "/data", true), ""},
		"at a volume":        {volume(files("/data"), "/data", false), "volumes[0].target"},
		"volume on secrets":  {volume(secret, "/run/secrets", false), "volumes[0].target"},
		"capability":         {options(Options{Capabilities: &Capabilities{Drop: []string{"all", "NET_FOO"}}}), "capabilities.drop[1]"},
		"added and dropped":  {options(Options{Capabilities: &Capabilities{Add: []string{"kill"}, Drop: []string{"CAP_KILL"}}}), "capabilities.drop[0]"},
		"shm above memory":   {options(Options{ShmMiB: DefaultMemoryMiB + 1}), "shm_mib"},
		"tmpfs on a volume":  {volume(options(Options{Tmpfs: []Tmpfs{{Target: "/a"}}}), "/a", false), "volumes[0].target"},
		"tmpfs twice":        {options(Options{Tmpfs: []Tmpfs{{Target: "/dev/shm"}, {Target: "/dev/shm"}}}), "tmpfs[1].target"},
		"tmpfs and secrets":  {options(Options{Secrets: []string{"a"}, Tmpfs: []Tmpfs{{Target: "/run"}, {Target: "/run/secrets"}}}), "tmpfs[1].target"},
		"tmpfs options":      {options(Options{Tmpfs: []Tmpfs{{Target: "/a", SizeMiB: DefaultMemoryMiB + 1, Mode: "777,suid", UID: -1}}}), "tmpfs[0].size_mib tmpfs[0].mode tmpfs[0].uid"},
		"host names":         {options(Options{Hostname: "Mail_1.example.org", Hosts: []HostEntry{{"a.b", "::1"}, {"a\nb", "fe80::1%x"}}}), "hosts[1].name hosts[1].address"},
		"long host name":     {options(Options{Hostname: strings.Repeat("a", 65)}), "hostname"},
		"groups":             {options(Options{Groups: []string{"www-data", "0", "a:b"}}), "groups[2]"},
		"ulimits":            {options(Options{Ulimits: map[string]Ulimit{"core": {-1, 5}, "files": {1, 1}, "memlock": {-1, -1}, "nofile": {0, 9}, "nproc": {5, -1}, "stack": {1, -2}}}), "ulimits.core ulimits ulimits.nofile ulimits.stack"},
		"sysctls":            {options(Options{Sysctls: map[string]string{"kernel.sem": "250 32000 100 128", "net.core.somaxconn": "1\n2"}}), "sysctls.net.core.somaxconn"},
		"sysctls of the network": {options(Options{Sysctls: map[string]string{
			"net.ipv4.conf.all.secure_redirects": "0", "net.ipv4.conf.eth0.arp_ignore": "1", "net.ipv6.conf.default.accept_ra": "0",
			"net.ipv4.conf.all.log_martians": "0", "net.ipv4.tcp_congestion_control": "reno", "net.netfilter.nf_conntrack_udp_timeout": "9",
			"net.ipv4.conf.eth0.tag": "1,net.ipv4.conf.IFNAME.proxy_arp=1", "net.ipv4.tcp_child_ehash_entries": "1024", "net.ipv4/conf/all/tag": "1",
		}}), "sysctls.net.ipv4.conf.eth0.tag sysctls sysctls"},
		"dns":                 {options(Options{DNS: []string{"192.0.2.1", "one"}, DNSSearch: []string{"example.org.", "a\nb"}}), "dns[1] dns_search[1]"},
		"unset_environment":   {options(Options{UnsetEnvironment: []string{"A", "B=1"}}), "unset_environment[1]"},
		"sysctls of the node": {options(Options{Sysctls: map[string]string{"vm.max_map_count": "1", "net.netfilter.nf_conntrack_max": "1", "net.ipv4.conf.all.proxy_arp": "1"}}), "sysctls sysctls sysctls"},
		"two checks":          {options(Options{Health: &Health{FromImage: true, Port: 80}}), "health.from_image"},
		"vm with such keys":   {vm(options(Options{ReadOnly: true, Health: &Health{FromImage: true}}), "A", "1"), "health.from_image read_only"},
		"subpaths":            {WorkloadSpec{Volumes: []VolumeSpec{{SizeMiB: 1, Target: "/a", Subpath: "a/..b"}, {SizeMiB: 1, Target: "/b", Subpath: "../a"}, {SizeMiB: 1, Target: "/c", Subpath: "/a"}}}, "volumes[1].subpath volumes[2].subpath"},
		"vm variable":         {vm(WorkloadSpec{}, "A", `"$(id)" \`), ""},
		"vm comment":          {vm(WorkloadSpec{}, "A", "a#b"), "environment.A"},
		"vm both quotes":      {vm(WorkloadSpec{}, "A", `it's $A`), "environment.A"},
		"vm file and values":  {vm(files(EnvironmentFile), "A", "1"), "files[0].target"},
	} {
		if c.spec.Image = "image"; c.spec.Kind == "" {
			c.spec.Kind = KindContainer
		}
		var problems Problems
		errors.As(c.spec.WithDefaults().Validate(), &problems)
		var got []string
		for _, p := range problems {
			got = append(got, p.Path)
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%s: got %v, want a problem at %q", name, problems, c.want)
		}
	}
}

func TestFileKeepsItsBytes(t *testing.T) {
	for content, encoded := range map[string]bool{"\ufeffé\r\n": false, "a\x00": true, "\xe9": true} {
		var file File
		if file.SetBytes([]byte(content)); file.Base64 != encoded || !bytes.Equal(file.Bytes(), []byte(content)) {
			t.Errorf("%q became %+v", content, file)
		}
	}
}

func TestOnlyUnusualCapabilitiesNeedPrivilege(t *testing.T) {
	for name, want := range map[string]bool{"net_raw": false, "CAP_CHOWN": false, "sys_admin": true, "All": true} {
		spec := WorkloadSpec{Options: Options{Capabilities: &Capabilities{Add: []string{name}}}}
		if spec.NeedsPrivilege() != want {
			t.Errorf("%s: NeedsPrivilege is %v", name, !want)
		}
	}
}

func TestOnlyUlimitsThatAffectOthersNeedPrivilege(t *testing.T) {
	for name, want := range map[string]bool{"memlock": false, "nofile": false, "rtprio": true, "nice": true, "msgqueue": true} {
		spec := WorkloadSpec{Options: Options{Ulimits: map[string]Ulimit{name: {0, NoUlimit}}}}
		if spec.NeedsPrivilege() != want {
			t.Errorf("%s: NeedsPrivilege is %v", name, !want)
		}
	}
}

func TestImageCheckIsOverriddenAndBounded(t *testing.T) {
	got := Health{Retries: 7}.Inherit(Health{Interval: 1, Timeout: -1, Retries: 2, StartPeriod: 1 << 62})
	if got.Interval != MinHealthInterval || got.Timeout.String() != "30s" || got.Retries != 7 || got.StartPeriod != maxHealthDuration {
		t.Errorf("got %+v", got)
	}
}
