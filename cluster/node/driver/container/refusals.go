package container

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Messages of the engine and of runc about starts that can never succeed.
var (
	noUser       = lazyregexp.New(`[Uu]nable to find (?:user|group) ([^\s:]*)`)
	noDirectory  = lazyregexp.New(`error mounting ".*" to rootfs at (".*?").*(read-only file system|not a directory)`)
	badDirectory = lazyregexp.New(`Cannot mkdir: .* is not a directory|chdir to cwd|container init: mkdir /.*: (?:read-only file system|not a directory)`)
	badSysctl    = lazyregexp.New(`proc/(?:\./)?sys/([a-z0-9_/]+): (invalid argument|numerical result out of range|no such file or directory)`)
	badUlimit    = lazyregexp.New(`error setting rlimit.*(?:operation not permitted|invalid argument)`)
)

// explainStart rewords a start's error that only a person can correct; nil for any other result.
func explainStart(err error) error {
	if err == nil {
		return nil
	}
	if found := noUser.FindStringSubmatch(err.Error()); found != nil {
		return unknownUser(found[1])
	}
	if refusal := cmp.Or(missingDevice(err), misplacedConfiguration(err), unusableDirectory(err), refusedByKernel(err)); refusal != nil {
		return refusal
	}
	switch found := noDirectory.FindStringSubmatch(err.Error()); {
	case found == nil:
		return missingProgram(err)
	case found[2] == "not a directory":
		return fmt.Errorf("%w: the target %s of a volume or host mount is a file, or is below a file, or is a directory while its subpath is a file; choose another target", cluster.ErrInvalid, found[1])
	default:
		return notInReadOnlyVolume(found[1])
	}
}

func notInReadOnlyVolume(quotedTarget string) error {
	return fmt.Errorf("%w: the target %s is inside a read-only volume that has no such file or directory to mount it on; create it there, or choose another target", cluster.ErrInvalid, quotedTarget)
}

// unusableDirectory rewords an error about the working directory; nil for any other result.
func unusableDirectory(err error) error {
	if err == nil || !badDirectory.MatchString(err.Error()) {
		return nil
	}
	return fmt.Errorf("%w: its working directory is a file, is closed to its user, or is missing in a read-only volume; correct the directory", cluster.ErrInvalid)
}

// refusedByKernel rewords an error about a sysctl or a ulimit; nil for any other.
func refusedByKernel(err error) error {
	if found := badSysctl.FindStringSubmatch(err.Error()); found != nil {
		return fmt.Errorf("%w: the node's kernel refuses the sysctl %s (%s); correct its value, or remove it", cluster.ErrInvalid, strings.ReplaceAll(found[1], "/", "."), found[2])
	}
	if badUlimit.MatchString(err.Error()) {
		return fmt.Errorf("%w: one of its ulimits is above what the node's Docker Engine may set; lower it, or ask an operator to raise the engine's limits", cluster.ErrInvalid)
	}
	return nil
}

func unknownUser(name string) error {
	return fmt.Errorf("%w: its image has no user or group %.64q; use a name from the image's /etc/passwd or /etc/group, or a number", cluster.ErrInvalid, name)
}

// notThere is runc's complaint about a container's program, at the end of the engine's long one.
var notThere = lazyregexp.New(`exec: (".*"): (?:executable file not found|stat .*: no such file)`)

// missingProgram says in a user's words that a container's program is missing; nil for any other
// result of a start.
func missingProgram(err error) error {
	if err == nil {
		return nil
	}
	found := notThere.FindStringSubmatch(err.Error())
	switch {
	case found == nil:
		return nil
	case strings.Contains(found[1], " "):
		return fmt.Errorf("%w: its image has no program %s; write each word of the command as an item of its own, or begin it with sh, -c", cluster.ErrInvalid, found[1])
	}
	return fmt.Errorf("%w: its image has no program %s; correct the command or entrypoint", cluster.ErrInvalid, found[1])
}
