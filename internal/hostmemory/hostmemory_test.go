package hostmemory

import (
	"testing"
	"testing/fstest"
)

func TestAllowed(t *testing.T) {
	root := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:  8 kB\nMemFree:  1 kB\nMemAvailable:  4 kB\n")}}
	for name, text := range map[string]string{
		"a/memory.max":                 "1000\n",
		"a/memory.stat":                "anon 100\nfile 850\nshmem 50\n",
		"a/b/memory.max":               "max\n",
		"large/memory.max":             "6000\n",
		"full/memory.max":              "1000\n",
		"full/memory.stat":             "anon 1200\n",
		"memory/memory.limit_in_bytes": "2000\n",
		"memory/memory.stat":           "rss 1\nshmem 1\ntotal_cache 900\ntotal_rss 300\ntotal_shmem 200\n",
	} {
		root["sys/fs/cgroup/"+name] = &fstest.MapFile{Data: []byte(text)}
	}
	for name, test := range map[string]struct {
		groups string
		want   Memory
	}{
		"v2, limited by a parent":     {"0::/a/b\n", Memory{1000, 850}},
		"v2, unlimited":               {"0::/c\n", Memory{8192, 4096}},
		"v2, more than the host has":  {"0::/large\n", Memory{6000, 4096}},
		"v2, above a lowered limit":   {"0::/full\n", Memory{1000, 0}},
		"v1, in a container":          {"5:cpu,cpuacct:/docker/x\n4:memory:/docker/x\n0::/\n", Memory{2000, 1500}},
		"a kernel without any cgroup": {"", Memory{8192, 4096}},
	} {
		root["proc/self/cgroup"] = &fstest.MapFile{Data: []byte(test.groups)}
		if got := allowed(root); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}
