package config

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

const wholeWorkload = `name: web
kind: container
image: busybox
description: a shop
command: [serve]
environment:
  UMASK: 022
requirements:
  vcpus: 0.5
  memory_mib: 64
  pids: 9
  labels:
    ZONE: a
ports:
- port: 80
  protocol: udp
  published: 8080
volumes:
- size_mib: 5
  target: /data
  read_only: true
stop_grace: 3s
privileged: true
on_exit: restart
`

// wholes are files with mappings in all places, and what reads them.
var wholes = map[string]struct {
	text string
	read func(string, []byte) (any, error)
}{
	"workload": {wholeWorkload, func(name string, data []byte) (any, error) { return ParseWorkload(name, data) }},
	"manifest": {
		"workloads:\n  - " + strings.ReplaceAll(strings.TrimSpace(wholeWorkload), "\n", "\n    ") + "\ninstances:\n- name: front\n  workload: web\n  count: 2\n  labels:\n    TIER: 01\n",
		func(name string, data []byte) (any, error) { return ParseManifest(name, data) },
	},
	"cluster": {minimal + `pki:
  directory: /pki
controller:
  cnci_idle: 1m
  keep_deleted: 0
  store:
    endpoints: ["https://a:2379"]
    prefix: x
launcher:
  labels:
    ZONE: a
  processes:
    paths: [/opt/a]
  max_parallel_starts: 3
storage:
  ceph:
    pool: rbd
time_scale: 2
log_level: warn
`, func(name string, data []byte) (any, error) { return Parse(name, data) }},
}

// written is a line with a key; those that users choose are in capitals here.
var written = regexp.MustCompile(`^([ -]*)([a-z_]+)(: ?)(.*)$`)

// TestNoMappingIsPartlyApplied: what is wrong anywhere in a file is an error in its line, and never
// left out.
func TestNoMappingIsPartlyApplied(t *testing.T) {
	for name, whole := range wholes {
		want, err := whole.read(name, []byte(whole.text))
		if err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(whole.text, "\n")
		for n, line := range lines {
			parts := written.FindStringSubmatch(line)
			if parts == nil {
				continue
			}
			change := func(line string) (any, error) {
				changed := append([]string{}, lines...)
				changed[n] = line
				return whole.read(name, []byte(strings.Join(changed, "\n")))
			}
			for _, key := range []string{"0", "5", "1.5", "true", "null", "~", "2024-01-02", "nosuch", parts[2] + "x", "'" + parts[2] + " '"} {
				if _, err := change(parts[1] + key + parts[3] + parts[4]); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("line %d,", n+1)) && parts[2] != "api_version" {
					t.Errorf("%s, line %d: %s for %s: %v", name, n+1, key, parts[2], err)
				}
			}
			got, err := change(parts[1] + `"` + parts[2] + `"` + parts[3] + parts[4] + " # the same")
			if diff := cmp.Diff(want, got, cmpopts.IgnoreUnexported(Workload{})); diff != "" || err != nil {
				t.Errorf("%s, line %d, with quotes and a comment (-want +got): %s%v", name, n+1, diff, err)
			}
		}
	}
}
