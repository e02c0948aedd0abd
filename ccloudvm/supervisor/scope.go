package supervisor

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/state"
)

// systemdLimit bounds a request to the host's systemd.
const systemdLimit = 20 * time.Second

// Lingers reports whether systemd keeps the user's service manager running after a logout.
func Lingers(ctx context.Context) bool {
	return prints(ctx, "yes", "loginctl", "show-user", strconv.Itoa(os.Getuid()), "--property=Linger", "--value")
}

// logoutKills reports whether logind ends a session's processes at logout. Lingering does not
// prevent that.
func logoutKills(ctx context.Context) bool {
	return prints(ctx, "b true", "busctl", "get-property", "org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager", "KillUserProcesses")
}

func prints(ctx context.Context, want, program string, args ...string) bool {
	ctx, cancel := context.WithTimeout(ctx, systemdLimit)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, args...).Output()
	return err == nil && strings.TrimSpace(string(out)) == want
}

// ownCgroup returns the path of this process in the unified hierarchy, or "".
func ownCgroup() string {
	text, _ := os.ReadFile("/proc/self/cgroup")
	_, path, _ := strings.Cut(string(text), "0::")
	return strings.TrimSpace(path)
}

// outlivedByUserManager reports whether the user's service manager runs longer than a cgroup.
func outlivedByUserManager(ctx context.Context, cgroup string) bool {
	unit, own := strings.CutPrefix(cgroup, fmt.Sprintf("/user.slice/user-%d.slice/", os.Getuid()))
	if strings.HasPrefix(unit, "session-") {
		return logoutKills(ctx) && Lingers(ctx)
	}
	// Desktops run terminals and editors in scopes, or in services named app-*. Any other service
	// keeps the VMs that it starts.
	name := unit[strings.LastIndex(unit, "/")+1:]
	return own && (strings.HasSuffix(name, ".scope") || strings.HasPrefix(name, "app-"))
}

// InOwnScope makes cmd run in a new scope of the user's service manager, if it lives longer there
// and the manager can be reached. systemd-run executes the command in its own place.
func InOwnScope(ctx context.Context, cmd *exec.Cmd, name string) {
	program, err := exec.LookPath("systemd-run")
	if err != nil || !outlivedByUserManager(ctx, ownCgroup()) {
		return
	}
	options := []string{"--user", "--scope", "--quiet", "--collect", "--description=ccloudvm " + name,
		fmt.Sprint("--property=TimeoutStopSec=", (hostStopLimit + 2*state.QuitLimit).Seconds()), "--"}
	if prints(ctx, "", program, append(options, "true")...) {
		cmd.Path, cmd.Args = program, slices.Concat([]string{program}, options, []string{cmd.Path}, cmd.Args[1:])
	}
}
