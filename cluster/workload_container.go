package cluster

import (
	"path"
	"regexp"
	"slices"
)

func (s WorkloadSpec) validateContainer(problems *Problems) {
	problems.AddIf(s.Image == "", "image", "a container needs an image reference, such as debian:12")
	problems.AddIf(s.Image != "" && !validImage(s.Image), "image", "%q is not an image reference, such as debian:12 or registry.example/team/app:1, without spaces or https://", s.Image)
	if !slices.Contains([]PullPolicy{PullMissing, PullNever}, s.Pull) {
		problems.Add("pull", "%q is not a pull policy; use missing or never", s.Pull)
	}
	problems.AddIf(len(s.Entrypoint) > 0 && s.Entrypoint[0] == "" && (len(s.Entrypoint) > 1 || len(s.Command) == 0),
		"entrypoint", "names no program; name one, or leave entrypoint empty ([]) and name the program in command")
	problems.AddIf(s.User != "" && !containerUser.MatchString(s.User), "user", "%q is not a user; write NAME, UID, NAME:GROUP or UID:GID", s.User)
	problems.AddIf(s.Directory != "", "directory", "is for processes; a container starts in its image's working directory")
}

// containerUser is USER[:GROUP], each a name in the image or a number.
var containerUser = regexp.MustCompile(`^` + account + `(:` + account + `)?$`)

const account = `([A-Za-z_][A-Za-z0-9_.-]{0,31}|0|[1-9][0-9]{0,8})`

var imageReference = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._:/@-]{0,254}$`)

func validImage(reference string) bool {
	return imageReference.MatchString(reference) && path.Clean(reference) == reference
}

// Tmpfs is a directory of a container that is kept in memory, and is empty at each start.
type Tmpfs struct {
	Target  string `json:"target" doc:"absolute path in the container"`
	SizeMiB int64  `json:"size_mib,omitempty" doc:"half of the memory limit by default"`
	Mode    string `json:"mode,omitempty" doc:"permissions in octal; 1777 by default"`
	UID     int    `json:"uid,omitempty" doc:"its owner"`
	GID     int    `json:"gid,omitempty" doc:"its group"`
	Exec    bool   `json:"exec,omitempty" doc:"allow programs in it to run"`
}

// Ulimit is a resource limit of a container's processes; see setrlimit(2).
type Ulimit struct {
	Soft int64 `json:"soft" doc:"-1 is unlimited"`
	Hard int64 `json:"hard" doc:"-1 is unlimited"`
}

// HostEntry is a line of a container's /etc/hosts.
type HostEntry struct {
	Name    string `json:"name"`
	Address string `json:"address" doc:"IPv4 or IPv6"`
}
