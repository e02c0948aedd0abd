package space

import "testing"

func TestCulprit(t *testing.T) {
	type data struct {
		id, tenant          string
		size, before, after int64 // MiB
	}
	log, neighbour := data{"log", "green", 10, 9000, 9300}, data{"db", "blue", 1000, 10, 10}
	for name, c := range map[string]struct {
		data   []data
		change func(before, now *finding)
		want   string
	}{
		"a runaway log":                           {data: []data{log, neighbour}, want: "log"},
		"the most outgrown":                       {data: []data{log, {"db", "blue", 50000, 53000, 54000}}, want: "log"},
		"not a larger database that grows slowly": {data: []data{log, {"own", "green", 1, 50000, 50001}, {"db", "blue", 1, 50000, 50001}}, want: "log"},
		"replicas add up":                         {data: []data{{"a", "green", 0, 900, 1050}, {"b", "green", 0, 800, 950}, neighbour}, want: "a"},
		"within its size":                         {data: []data{{"big", "green", 20000, 9000, 12000}, {"old", "green", 1, 9000, 9001}, neighbour}},
		"a single tenant":                         {data: []data{log, {"db", "green", 1000, 10, 10}}},
		"a small cause":                           {data: []data{{"build", "green", 0, 100, 600}, neighbour}},
		"a full laptop":                           {[]data{{"dev", "green", 0, 300, 330}, neighbour}, func(_, now *finding) { now.Free = 50 * mib }, ""},
		"enough room":                             {[]data{log, neighbour}, func(_, now *finding) { now.Free = 5 * gib }, ""},
		"too few inodes":                          {[]data{log, neighbour}, func(_, now *finding) { now.Free, now.Inodes, now.FreeInodes = 90*gib, 1000, 1 }, "log"},
		"it grew while there was room":            {[]data{log, neighbour}, func(before, _ *finding) { before.Free = 50 * gib }, ""},
		"it has ceased to grow":                   {[]data{{"log", "green", 10, 9000, 9000}, neighbour}, func(before, _ *finding) { before.pieces["log"].grown = gib }, ""},
		"it was started again":                    {[]data{log, neighbour}, func(_, now *finding) { now.pieces["log"].Writers[0].Generation++ }, ""},
		"a VM's disk":                             {[]data{log, neighbour}, func(_, now *finding) { now.pieces["log"].Bounded = true }, ""},
		"another tenant's deleted data":           {[]data{log}, func(_, now *finding) { now.deleted["blue"] = []string{"old"} }, "log"},
		"its own deleted data":                    {[]data{log, neighbour}, func(_, now *finding) { now.deleted["green"] = []string{"old"} }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			find := func(used func(data) int64) *finding {
				f := &finding{disk: disk{Size: 200 * gib, Free: 3 * gib}, pieces: map[string]*piece{}, deleted: map[string][]string{}}
				for _, d := range c.data {
					f.pieces[d.id] = &piece{Data: &Data{ID: d.id, Tenant: d.tenant, SizeMiB: d.size, Writers: []Writer{{d.id, 1}}}, used: used(d) * mib}
				}
				return f
			}
			before, now := find(func(d data) int64 { return d.before }), find(func(d data) int64 { return d.after })
			if c.change != nil {
				c.change(before, now)
			}
			now.compare(before)
			got := ""
			if p := now.culprit(func(directories []string) int64 { return int64(len(directories)) * 10 * gib }); p != nil {
				got = p.ID
			}
			if got != c.want {
				t.Errorf("the culprit is %q, want %q", got, c.want)
			}
		})
	}
}

func TestOldExcessDoesNotExposeDeletedData(t *testing.T) {
	f := &finding{disk: disk{Size: 200 * gib, Free: gib}, pieces: map[string]*piece{
		"log": {Data: &Data{Tenant: "green"}, used: 9 * gib, grown: 3 * gib},
		"db":  {Data: &Data{Tenant: "blue", SizeMiB: 1024}, used: 5 * gib, grown: mib},
	}}
	if f.compare(nil); !f.protects("blue") || f.protects("green") {
		t.Errorf("it protects the neighbour: %t, and the writer: %t", f.protects("blue"), f.protects("green"))
	}
}
