// Package volumename names the volumes that each instance of a service gets for its mount targets.
// It also recognizes the names of a Compose project's mounted folders.
package volumename

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// plainTarget matches the targets that give a name which no other target or instance does. A
// segment of only digits could pass for the number of another service's instance: app-1-db-2-data.
var plainTarget = lazyregexp.New(`^(/[0-9]*[a-z][a-z0-9]*)+$`)

var notInName = lazyregexp.New(`[^a-z0-9]+`)

// For returns the name of an instance's volume at a target, such as db-1-var-lib-data. It appends a
// hash if the name would be too long or ambiguous.
func For(instance, target string) string {
	const longest, hashed = 63, 7
	name := instance + notInName.ReplaceAllString(strings.ToLower(target), "-")
	if plainTarget.MatchString(target) && len(name) <= longest {
		return name
	}
	sum := sha256.Sum256([]byte(target))
	return fmt.Sprintf("%s-%x", strings.TrimRight(name[:min(len(name), longest-hashed)], "-"), sum[:hashed/2])
}

// BelongsTo reports whether name is the volume of one of a service's instances at a target. A
// prefix match is not enough: db-2-1-data belongs to the service db-2, not to db.
func BelongsTo(name, service, target string) bool {
	number, _, _ := strings.Cut(strings.TrimPrefix(name, service+"-"), "-")
	_, err := strconv.ParseUint(number, 10, 32)
	return err == nil && name == For(service+"-"+number, target)
}

// IsOfFolder reports whether a name has the form that a Compose project gives to the volumes of
// mounted folders.
func IsOfFolder(project, name string) bool { return strings.HasPrefix(name+"-", project+"-mount-") }
