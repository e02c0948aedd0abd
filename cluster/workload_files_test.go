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
		"in a read-only one": {volume(files("/data/a"), "/data", true), "volumes[0].target"},
		"at a volume":        {volume(files("/data"), "/data", false), "volumes[0].target"},
		"volume on secrets":  {volume(secret, "/run/secrets", false), "volumes[0].target"},
		"capability":         {options(Options{Capabilities: &Capabilities{Drop: []string{"all", "NET_FOO"}}}), "capabilities.drop[1]"},
		"added and dropped":  {options(Options{Capabilities: &Capabilities{Add: []string{"kill"}, Drop: []string{"CAP_KILL"}}}), "capabilities.drop[0]"},
		"shm above memory":   {options(Options{ShmMiB: DefaultMemoryMiB + 1}), "shm_mib"},
		"vm variable":        {vm(WorkloadSpec{}, "A", `"$(id)" \`), ""},
		"vm comment":         {vm(WorkloadSpec{}, "A", "a#b"), "environment.A"},
		"vm both quotes":     {vm(WorkloadSpec{}, "A", `it's $A`), "environment.A"},
		"vm file and values": {vm(files(EnvironmentFile), "A", "1"), "files[0].target"},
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
