package edits

import (
	"path"
	"strings"

	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// This file has the commands that messages advise. cp and exec need a container, so for a service
// that is not running they use a one-off container instead.

func (f *Folder) isIdle(service string) bool { return f.Idle != nil && f.Idle(service) }

func oneOff(service, program string) string {
	return "ciao compose run --rm --no-deps -T --entrypoint " + program + " " + service + " "
}

// fetchCommand copies a path to the user's folder. With a suffix, it must be a regular file.
func (c *comparison) fetchCommand(f *file, suffix string) (command string) {
	service, target := c.Target(f.Path)
	local, parent := supply.Quoted(c.Shown(f.Path)+suffix), supply.Quoted(c.Shown(path.Dir(f.Path)))
	if c.absent {
		command = "mkdir -p " + parent + " && "
	}
	switch {
	case !c.isIdle(service), path.Base(target) != path.Base(f.Path):
		return command + "ciao compose cp " + supply.Quoted(service+":"+target) + " " + local
	case suffix != "":
		return command + oneOff(service, "cat") + supply.Quoted(target) + " > " + local
	}
	return command + oneOff(service, "tar") + "-cf - -C " + supply.Quoted(path.Dir(target)) + " " + supply.Quoted("./"+path.Base(target)) + " | tar -xf - -C " + parent
}

// sendCommand copies a file, or the content of a directory, to the volume.
func (c *comparison) sendCommand(f *file) string {
	service, target := c.Target(f.Path)
	local := c.Shown(f.Path)
	switch idle := c.isIdle(service); {
	case idle && f.isDirectory():
		return "tar -cf - -C " + supply.Quoted(local) + " . | " + oneOff(service, "tar") + "-xf - -C " + supply.Quoted(target)
	case idle:
		return oneOff(service, "dd") + supply.Quoted("of="+target) + " < " + supply.Quoted(local)
	case f.isDirectory():
		local += "/."
	}
	return "ciao compose cp " + supply.Quoted(local) + " " + supply.Quoted(service+":"+target)
}

// deleteCommand deletes files in the volume. flags are those of rm, each followed by a space.
func (c *comparison) deleteCommand(flags string, files ...*file) string {
	var command, last string
	for _, f := range files {
		service, target := c.Target(f.Path)
		switch {
		case service == last:
		case c.isIdle(service):
			command += "&& " + oneOff(service, "rm") + flags
		default:
			command += "&& ciao compose exec " + service + " rm " + flags
		}
		command, last = command+supply.Quoted(target)+" ", service
	}
	return strings.TrimSpace(strings.TrimPrefix(command, "&&"))
}
