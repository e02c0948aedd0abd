package config

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
)

func TestSecurityGroupsOfManifest(t *testing.T) {
	got, err := ParseManifest("m.yaml", []byte(`security_groups:
- {name: db, inbound: [{from: app, port: 5432}, {from: 192.168.1.0/24, protocol: udp, port: 8000-8100}], outbound: none}
---
{name: app, id: x, project: other, members: 0}
---
{name: web, kind: container, image: busybox, security_groups: [db]}
---
{name: shop, workloads: []}
`))
	want := []SecurityGroup{
		{Name: "db", Project: "shop", Outbound: cluster.Rules{None: true}, Inbound: cluster.Rules{Allow: []cluster.Rule{
			{From: "app", Port: cluster.PortRange{First: 5432, Last: 5432}},
			{From: "192.168.1.0/24", Protocol: cluster.UDP, Port: cluster.PortRange{First: 8000, Last: 8100}},
		}}},
		{Name: "app", Project: "other"},
	}
	if diff := cmp.Diff(want, got.SecurityGroups); err != nil || diff != "" || len(got.Workloads) != 1 {
		t.Errorf("%v, %d workloads: %s", err, len(got.Workloads), diff)
	}
}

func TestMistakesInSecurityGroups(t *testing.T) {
	for line, want := range map[string]string{
		"inbound: []":                        "is an empty list",
		"inbound:":                           "has no value",
		"outbound: null":                     "has no value",
		"outbound: all":                      "is not a rule",
		"inbound: [none, {from: a}]":         "is not a rule",
		"inbound: {from: a}":                 "none or a list of rules",
		"inbound: [{from: a, port: }]":       "has no value",
		"inbound: [{from: a, protocol: ~}]":  "has no value",
		"inbound: [{from: a, port: 80-}]":    "is not a port",
		"inbound: [{from: a, prot: 80}]":     `"prot" is not a key`,
		"inbound: [{from: a, protocol: ''}]": "has no value",
		"inbound: [{from: , port: 80}]":      "with the key from",
		"inbound: [{to: a}]":                 "with the key from",
	} {
		_, err := ParseManifest("m.yaml", []byte("security_groups:\n- name: db\n  "+line+"\n"))
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "line 3") {
			t.Errorf("%s: got %v, want %q in line 3", line, err, want)
		}
	}
	if _, err := ParseManifest("m.yaml", []byte("security_groups: [{name: a}, {name: a}]")); err == nil || !strings.Contains(err.Error(), "another security group") {
		t.Errorf("two of one name: %v", err)
	}
}
