package recoverytest

import (
	"fmt"
	"strings"
)

const database = "shop-db-1"

// databaseHolders are the names of the data that the database may write. The sidecar has its own.
var databaseHolders = []string{database, "shop-data", "shop-logs", "shop-cover"}

// composeFile describes the project shop. Its database has a VOLUME, and may mount three volumes,
// of which cover is over that VOLUME. Its sidecar reads the volume data, and writes to state.
type composeFile struct {
	data, logs, cover, sidecar bool
	variable, limit            bool // of the database's environment and memory
}

// edit follows a step such as "edit data logs", which adds or removes each of these. It returns
// false for other steps.
func (f *composeFile) edit(step string) bool {
	names, is := strings.CutPrefix(step, "edit ")
	for name, has := range map[string]*bool{"data": &f.data, "logs": &f.logs, "cover": &f.cover, "sidecar": &f.sidecar, "variable": &f.variable, "limit": &f.limit} {
		if is && strings.Contains(names, name) {
			*has = !*has
		}
	}
	return is
}

func (f composeFile) String() string {
	when := func(has bool, text string) string {
		if has {
			return text
		}
		return ""
	}
	const common = "restart: unless-stopped, healthcheck: {test: [CMD, check]}"
	mounts := when(f.data, "'data:/data', ") + when(f.logs, "'logs:/logs', ") + when(f.cover, "'cover:"+volumePath+"'")
	return "name: shop\nvolumes: {data: , logs: , cover: , state: }\nservices:\n" +
		fmt.Sprintf("  db: {image: '%s', %s, environment: [V=%t], volumes: [%s]%s}\n", databaseImage, common, f.variable, mounts, when(f.limit, ", mem_limit: 1g")) +
		when(f.sidecar, "  sidecar: {image: 'sidecar:1', "+common+", volumes: ['data:/data:ro', 'state:/state']}\n")
}
