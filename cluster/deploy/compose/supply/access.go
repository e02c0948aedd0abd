package supply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// accessError says that the user may not open the engine's socket, and how to change that.
type accessError struct {
	socket, user string
	group        string // of the socket
	member       bool   // the user is in that group from the next login on
	acl          bool   // setfacl is installed
}

// Error prefers an ACL to newgrp, because it also applies to shells and editors that already run.
// It lasts until the socket is created again, so the user joins the group as well.
func (e accessError) Error() string {
	const grants = "which gives your account the same power as root"
	join := "sudo usermod -aG docker " + terminal.Quote(e.user)
	now := "sudo setfacl -m " + terminal.Quote("u:"+e.user+":rw") + " " + terminal.Quote(e.socket)
	if e.group != "docker" { // another group may grant more
		if !e.acl {
			return fmt.Sprintf("you may not use %s: install the package acl and run `%s`, %s", e.socket, now, grants)
		}
		return fmt.Sprintf("you may not use %s: run `%s`, %s until Docker restarts", e.socket, now, grants)
	}
	if !e.acl {
		now = "newgrp docker"
	}
	if e.member {
		return fmt.Sprintf("this login began before you joined the group docker: log in again, or run `%s`", now)
	}
	return fmt.Sprintf("you may not use %s: run `%s && %s`, %s", e.socket, join, now, grants)
}

// explainUnusable explains the failure of the first request to the engine.
func (d *docker) explainUnusable(ctx context.Context, cause error) error {
	if d.machine.System() == "linux" && strings.Contains(cause.Error(), "permission denied") {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		// Unlike os/user without cgo, these programs also know accounts in LDAP.
		ask := func(program string, args ...string) string {
			out, _ := d.machine.Command(ctx, program, args...).Output() // a failure leaves it empty
			return strings.TrimSpace(string(out))
		}
		socket, local := strings.CutPrefix(ask("docker", "context", "inspect", "--format={{.Endpoints.docker.Host}}"), "unix://")
		user, group := ask("id", "-un"), ask("stat", "-Lc", "%G", "--", socket)
		if local && user != "" && group != "" {
			return accessError{
				socket: socket, user: user, group: group,
				member: slices.Contains(strings.Fields(ask("id", "-Gn", "--", user)), group),
				acl:    d.machine.Command(ctx, "setfacl").Err == nil,
			}
		}
	}
	return fmt.Errorf("its engine is not usable (%w)", cause)
}

var errNoDocker = errors.New("the docker program is not installed")

// withRemedy completes an error of needDocker. The alternative works without Docker.
func withRemedy(err error, alternative string) error {
	if _, has := errors.AsType[accessError](err); has {
		return err
	}
	if errors.Is(err, errNoDocker) {
		return fmt.Errorf("%w; install Docker, or %s", err, alternative)
	}
	return fmt.Errorf("%w; start the engine, or %s", err, alternative)
}
