package cli_test

import (
	"strings"
	"testing"
)

func TestNothingStopsWhileTheDiskOfItsGrantIsMissing(t *testing.T) {
	c := newGrantCluster(t)
	c.run(c.apply(mediaMount) + " --wait")
	before := c.run("show instance tv-1 -f {{.id}}/{{.generation}}/{{.state}}")
	c.run("update grant media --tenant blue --add-node OTHER")
	c.Mount("/mnt/media", "/")
	c.ends(4, "evacuate NAS", "tv-1 would stop", "has not mounted its disk")
	update := c.apply(mediaMount+", user: '70'") + " --wait"
	c.ends(4, update, "has not mounted its disk")
	c.run("show instance tv-1 -f {{.id}}/{{.generation}}/{{.state}}", before)
	c.Mount("/mnt/media", "/mnt")
	c.run(update)
}

func TestJobsAndPlainInstancesNeedTheirGrants(t *testing.T) {
	c := newGrantCluster(t)
	c.run("create workload " + file(t, "{name: scan, kind: container, image: scan, devices: [{grant: scanner}]}"))
	for _, line := range []string{"create instance scan", "create job scan --workload scan", "run --workload scan"} {
		if got := ciao(t, c.words(line)...); got.code == 0 || !strings.Contains(got.err, "ciao create grant scanner") {
			t.Errorf("%s: %+v", line, got)
		}
	}
}
