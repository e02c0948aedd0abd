package volumename

import "testing"

func TestVolumesOfSimilarServices(t *testing.T) {
	for _, c := range []struct {
		name, target string
		want         bool
	}{
		{"db-1-data", "/data", true},
		{"db-12-facade", "/facade", true},
		{"db-1-my-data-838885", "/my_data", true},
		{"db-1-my-data-838885", "/my.data", false},
		{"db-2-1-data", "/data", false},
		{"db-2-copy-1-data", "/data", false},
		{"db-2-1-my-data-838885", "/my_data", false},
		{"db-1-backup", "/data", false},
		{"db-old-data", "/data", false},
	} {
		if got := BelongsTo(c.name, "db", c.target); got != c.want {
			t.Errorf("%s at %s: got %v", c.name, c.target, got)
		}
	}
}
