package supply

import (
	"bytes"
	"context"
	"slices"
	"strings"
)

// builder is what `docker build` uses.
type builder struct {
	// load means that it has the flag --load, without which an external builder keeps its result.
	load bool
	// lacksBuildx means that it is the legacy builder, although the user has not asked for that.
	lacksBuildx bool
}

// chooseBuilder selects BuildKit where possible, unless the user has set DOCKER_BUILDKIT. Before
// version 23, Docker has it built in but turned off. Later versions need the buildx plugin.
func (d *docker) chooseBuilder(ctx context.Context) builder {
	help, _ := d.query(ctx, "build", "--help")
	chosen := slices.ContainsFunc(d.command(ctx).Env, func(v string) bool { return strings.HasPrefix(v, "DOCKER_BUILDKIT=") })
	if chosen || describesBuildKit(help) {
		return builder{load: bytes.Contains(help, []byte("--load "))}
	}
	d.buildKit = true
	help, _ = d.query(ctx, "build", "--help")
	d.buildKit = describesBuildKit(help)
	return builder{lacksBuildx: !d.buildKit}
}

func describesBuildKit(help []byte) bool {
	return bytes.Contains(help, []byte("--secret ")) || bytes.Contains(help, []byte("--load "))
}
