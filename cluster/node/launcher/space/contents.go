package space

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Contents tells an operator what occupies the fullest disk that is filling up. It is empty if none
// is. m may be nil.
func (m *Monitor) Contents() string {
	if m == nil || m.contents.Load() == nil {
		return ""
	}
	return *m.contents.Load()
}

// watchContents keeps Contents current. It runs beside the surveys, because walking an engine's
// images would delay the stop of a culprit.
func (m *Monitor) watchContents(ctx context.Context) {
	var due time.Time
	for wait.Sleep(ctx, maxPoll/2) == nil {
		var fullest disk
		for _, f := range m.last().disks {
			if f.filling() && (fullest.Size == 0 || f.room() < fullest.room()) {
				fullest = f.disk
			}
		}
		if began := time.Now(); fullest.Size == 0 {
			m.contents.Store(nil)
		} else if began.After(due) {
			m.contents.Store(new(describe(ctx, diskAt(fullest.Path), m.Node.Directories(ctx))))
			due = time.Now().Add(rest(time.Since(began)))
		}
	}
}

// describe lists the largest users of a disk. It gives whole percentages, because the controller
// stores each change of the text.
func describe(ctx context.Context, d disk, directories map[string]string) string {
	if d.Size == 0 {
		return ""
	}
	const others = "files outside ciao"
	names, bytes := []string{others}, map[string]int64{others: d.Used}
	for path, name := range directories {
		if usage.Device(path) != usage.Device(d.Path) {
			continue
		}
		own := usage.OccupiedExcept(ctx, path, slices.Collect(maps.Keys(directories)))
		bytes[name] += own
		bytes[others] -= own
		names = append(names, name)
	}
	sorting.Sort(names, func(a, b string) int { return cmp.Or(cmp.Compare(bytes[b], bytes[a]), cmp.Compare(a, b)) })
	var shares []string
	for _, name := range slices.Compact(names) {
		if percent := 100 * bytes[name] / d.Size; percent > 0 && len(shares) < 4 {
			shares = append(shares, fmt.Sprintf("%d%% %s", percent, name))
		}
	}
	if d.FreeInodes < d.Inodes/4 {
		shares = append(shares, fmt.Sprintf("%d%% of its inodes in use", 100-100*d.FreeInodes/d.Inodes))
	}
	return fmt.Sprintf("the disk of %s is filling up: %s", d.Path, strings.Join(shares, ", "))
}
