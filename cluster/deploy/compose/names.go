package compose

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/volumename"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Length limits of names. A project's name leaves room for its service names, and an upload's name
// for the suffix that it gets when it is superseded.
const (
	maxProjectName = 32
	maxName        = 63
	maxUploadName  = cluster.MaxOwnerName
)

var notInName = lazyregexp.New(`[^a-z0-9]+`)

// slug makes a valid name of any text. A long one ends with a hash of the text.
func slug(text string, limit int) string {
	name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(text), "-"), "-")
	if name == "" || len(name) > limit || cluster.ValidID(name) {
		return hashed(name, text, limit)
	}
	return name
}

func hashed(name, text string, limit int) string {
	suffix := fmt.Sprintf("-%.4x", sha256.Sum256([]byte(text)))
	return cmp.Or(strings.TrimRight(name[:min(len(name), limit-len(suffix))], "-"), "x") + suffix
}

// projectName adds a hash to a name that it has to change, because x_y and x-y are two projects to
// Docker, and must not share volumes.
func projectName(name string) string {
	name = loader.NormalizeProjectName(name)
	if valid := slug(name, maxProjectName); valid != name {
		return hashed(valid, name, maxProjectName)
	}
	return name
}

// distinct derives a unique name from each text. If names collide, all of them get a hash, so that
// a new resource never takes over the name, and thus the data, of an older one.
func distinct(texts map[string]string, limit int) map[string]string {
	names, uses := map[string]string{}, map[string]int{}
	for thing, text := range texts {
		names[thing] = slug(text, limit)
		uses[names[thing]]++
	}
	for thing, name := range names {
		if uses[name] > 1 {
			names[thing] = hashed(name, thing, limit)
		}
	}
	return names
}

// IsFolderVolume reports whether a volume's name has the form that a project gives to the volumes
// of mounted folders. A named volume can have that form, too; see [Project.FolderVolumes].
func IsFolderVolume(project, volume string) bool {
	return volumename.IsOfFolder(project, volume)
}

// scoped converts Docker's name of a volume or secret to the text that its ciao name is derived
// from.
func (t *translator) scoped(name string) string {
	if own, ok := strings.CutPrefix(name, t.Name+"_"); ok {
		return t.name + "-" + own
	}
	return name
}
