package cgroup

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestRead(t *testing.T) {
	version1 := map[string]string{
		"memory/docker/c/memory.usage_in_bytes": "3000\n",
		"memory/docker/c/memory.stat":           "cache 9\ntotal_inactive_file 1000\n",
		"cpuacct/docker/c/cpuacct.usage":        "5000000000\n",
		"pids/docker/c/pids.current":            "7\n",
		"pids/docker/c/pids.events":             "max 3\n",
		"pids/docker/c/pids.max":                "9\n",
	}
	version2 := func(directory string) map[string]string {
		return map[string]string{
			directory + "/memory.current": "3000\n",
			directory + "/memory.stat":    "anon 1\ninactive_file 1000\n",
			directory + "/cpu.stat":       "usage_usec 5000000\nuser_usec 1\n",
			directory + "/pids.current":   "7\n",
			directory + "/pids.events":    "max 3\n",
			directory + "/pids.max":       "9\n",
		}
	}
	tests := map[string]struct {
		files map[string]string
		want  Usage
		found bool
	}{
		"version 1":               {version1, Usage{5 * time.Second, 2000, 7, 3, 9}, true},
		"version 2":               {version2("docker/c"), Usage{5 * time.Second, 2000, 7, 3, 9}, true},
		"version 2 under systemd": {version2("system.slice/docker-c.scope"), Usage{5 * time.Second, 2000, 7, 3, 9}, true},
		"version 2 in a home":     {version2("system.slice/ciao-lab-1-instances.service/docker/c"), Usage{5 * time.Second, 2000, 7, 3, 9}, true},
		"not in sight":            {nil, Usage{}, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			for path, content := range test.files {
				path = filepath.Join(root, path)
				if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if got, found := Read(root, "docker/c", "system.slice/docker-c.scope"); got != test.want || found != test.found {
				t.Errorf("got %+v, %t; want %+v, %t", got, found, test.want, test.found)
			}
		})
	}
}

func TestMeterRemembersRefusedForks(t *testing.T) {
	var meter Meter
	at := time.Now()
	for _, step := range []struct {
		name          string
		after         time.Duration
		pids, refused int64
		want          bool
	}{
		{"full, and nothing refused", 0, 20, 0, false},
		{"a burst between two samples", time.Second, 3, 5, true},
		{"soon afterwards", time.Second, 3, 5, true},
		{"long afterwards", refusalMemory, 3, 5, false},
		{"refused again", time.Second, 20, 6, true},
		{"still full of zombies", time.Hour, 20, 6, true},
		{"restarted", time.Second, 3, 0, false},
	} {
		at = at.Add(step.after)
		used := Usage{Pids: step.pids, RefusedForks: step.refused, PidsLimit: 20}
		if got := meter.Compare(map[string]Sample{"i": {at, used}})[0].AtPidsLimit; got != step.want {
			t.Errorf("%s: at its limit is %t", step.name, got)
		}
	}
}
