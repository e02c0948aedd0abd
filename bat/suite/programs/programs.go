// Package programs tests that real servers run and keep their data.
package programs

import (
	"context"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/bat/programs"
	"github.com/ciaocloud/ciao/cluster"
)

// testTime allows for uploading and unpacking images on a busy machine.
const testTime = 5 * time.Minute

var kinds = []struct {
	cluster.Kind
	title string
}{{cluster.KindContainer, "Container"}, {cluster.KindProcess, "Process"}}

// Suite lists the tests.
func Suite() bat.Suite {
	suite := bat.Suite{Name: programs.Suite, Summary: "PostgreSQL, nginx, Redis and Java, as containers and as processes (after `bat --build-images`)"}
	for _, p := range all {
		for _, kind := range kinds {
			suite.Tests = append(suite.Tests, bat.Test{
				Name:        p.title + kind.title,
				Summary:     p.title + " runs as a " + string(kind.Kind) + " and keeps its data.",
				Description: "Uploads its image and starts it. Stores a value before each of these: stop and start, SIGKILL, attaching a volume, detaching it.",
				Expected:    "After each step it serves all values stored so far. It stops without being killed, PostgreSQL also while a client is connected.",
				Timeout:     testTime,
				Kind:        kind.Kind,
				Run:         func(ctx context.Context, t *bat.T) { keepsData(ctx, t, p) },
			})
		}
	}
	suite.Tests = append(suite.Tests, bat.Test{
		Name:        "Evacuation",
		Summary:     "Real programs leave an evacuated node, unless their data is in a volume or a VOLUME there.",
		Description: "Starts each program as a container and as a process on one node, and evacuates it without and with --discard-data. Then gives each a volume for its data, stores a value, and evacuates their new node.",
		Expected:    "PostgreSQL's container stays with its rows until the flag is given. Then all serve on another node at the same addresses. With a volume they stay, exit code 4, and serve their values without a restart.",
		Timeout:     testTime,
		Alone:       true,
		Disruptive:  "evacuates nodes and discards their local data",
		Run:         evacuation,
	})
	return suite
}
