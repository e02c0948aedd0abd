package supervisor

import (
	"fmt"
	"os"
	"testing"
)

func TestSupervisorLeavesOnlyApplications(t *testing.T) {
	apps := fmt.Sprintf("/user.slice/user-%d.slice/user@%[1]d.service/app.slice/", os.Getuid())
	for cgroup, want := range map[string]bool{
		apps + "vte-spawn-1.scope":     true,
		apps + "app-code@1.service":    true,
		apps + "my-vms.service":        false,
		"/system.slice/docker-1.scope": false,
		"":                             false,
	} {
		if got := outlivedByUserManager(t.Context(), cgroup); got != want {
			t.Errorf("%q: %t, want %t", cgroup, got, want)
		}
	}
}
