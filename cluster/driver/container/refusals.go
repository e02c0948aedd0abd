package container

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
)

// Messages of the engine and of runc about starts that can never succeed.
var (
	noUser      = regexp.MustCompile(`unable to find (?:user|group) (.*?): no matching entries`)
	noDirectory = regexp.MustCompile(`error mounting ".*" to rootfs at (".*?").*(read-only file system|not a directory)`)
)

// explainStart rewords a start's error that only the user can correct; nil for any other result.
func explainStart(err error) error {
	if err == nil {
		return nil
	}
	if found := noUser.FindStringSubmatch(err.Error()); found != nil {
		return unknownUser(found[1])
	}
	if refusal := misplacedConfiguration(err); refusal != nil {
		return refusal
	}
	switch found := noDirectory.FindStringSubmatch(err.Error()); {
	case found == nil:
		return missingProgram(err)
	case found[2] == "not a directory":
		return fmt.Errorf("%w: the target %s of a volume is a file, or is below a file; choose another target", cluster.ErrInvalid, found[1])
	default:
		return fmt.Errorf("%w: the target %s is inside a read-only volume that has no such directory; create it there, or choose another target", cluster.ErrInvalid, found[1])
	}
}

func unknownUser(name string) error {
	return fmt.Errorf("%w: its image has no user or group %.64q; use a name from the image's /etc/passwd, or UID:GID", cluster.ErrInvalid, name)
}

// notThere is runc's complaint about a container's program, at the end of the engine's long one.
var notThere = regexp.MustCompile(`exec: (".*"): (?:executable file not found|stat .*: no such file)`)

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
	return fmt.Errorf("%w: its image has no program %s; correct the workload's command or entrypoint", cluster.ErrInvalid, found[1])
}
