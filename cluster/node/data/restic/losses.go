package restic

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster/node/storage/usage"
)

// Holes cause a warning if they total at least minHoles, and a tenth of the files' size.
const minHoles = 64 << 20

// losses collects the files that a restore would not reproduce exactly.
type losses struct {
	links      loss // restic keeps their targets as JSON strings
	attributes loss // their names are JSON strings too, and the sandbox hides trusted.*
	security   loss // setting security.* needs CAP_SYS_ADMIN, which the sandbox lacks
	buffer     []byte
}

type loss struct {
	count int
	first string
}

func (l *loss) add(path string) { l.count, l.first = l.count+1, cmp.Or(l.first, path) }

// visit is a usage.Visit. restic reports the files that cannot be read.
func (l *losses) visit(directory int, prefix, name string, stat *unix.Stat_t) {
	if l.buffer == nil {
		l.buffer = make([]byte, 64<<10) // the longest list of attributes
	}
	if stat.Mode&unix.S_IFMT == unix.S_IFLNK {
		if size, err := unix.Readlinkat(directory, name, l.buffer); err == nil && !utf8.Valid(l.buffer[:size]) {
			l.links.add(prefix + name)
		}
	}
	file := fmt.Sprintf("/proc/self/fd/%d/%s", directory, name)
	size, err := unix.Llistxattr(file, l.buffer[:256]) // the kernel allocates the whole buffer
	if err == unix.ERANGE {
		size, err = unix.Llistxattr(file, l.buffer)
	}
	if err != nil {
		return
	}
	names := strings.Split(string(l.buffer[:size]), "\x00")
	if slices.ContainsFunc(names, unsaved) {
		l.attributes.add(prefix + name)
	}
	if slices.ContainsFunc(names, privileged) {
		l.security.add(prefix + name)
	}
}

func unsaved(attribute string) bool {
	return !utf8.ValidString(attribute) || strings.HasPrefix(attribute, "trusted.") && !strings.HasPrefix(attribute, "trusted.ciao.")
}

// privileged reports whether restoring an attribute needs CAP_SYS_ADMIN. It ignores SELinux labels,
// because the node labels every file itself.
func privileged(attribute string) bool {
	return strings.HasPrefix(attribute, "security.") && attribute != "security.capability" && attribute != "security.selinux"
}

// otherAttributes completes a warning about attributes that restic cannot set.
func otherAttributes(minor int64) string {
	if minor >= 18 {
		return ""
	}
	return "; restic before 0.18 may also leave out the ACLs and other attributes of those files"
}

// warnings describes the losses for the given minor version of restic.
func (l *losses) warnings(tree usage.Tree, minor int64) (all []string) {
	if l.links.count > 0 && minor < 17 {
		all = append(all, fmt.Sprintf("restic before 0.17 may alter symbolic links whose target is not UTF-8, such as %.100q (%d in all)", l.links.first, l.links.count))
	}
	if l.attributes.count > 0 {
		all = append(all, fmt.Sprintf("extended attributes named trusted.* or not in UTF-8 are not preserved, such as on %.100q (%d files in all)",
			l.attributes.first, l.attributes.count))
	}
	if l.security.count > 0 {
		all = append(all, fmt.Sprintf("extended attributes named security.* cannot be restored, such as on %.100q (%d files in all)%s",
			l.security.first, l.security.count, otherAttributes(minor)))
	}
	if holes := tree.Bytes - tree.Written; holes >= max(minHoles, tree.Bytes/10) {
		needs := "quota"
		if minor < 15 {
			needs = "quota and, with restic 0.14, of disk space"
		}
		all = append(all, fmt.Sprintf("sparse files have %d MiB of holes, so a restore needs %d MiB of %s", holes>>20, tree.Bytes>>20, needs))
	}
	return all
}
