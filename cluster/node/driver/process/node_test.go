package process

import (
	"crypto/md5"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestOnlyPackagedDefaultsOfTheNodeAreCopied(t *testing.T) {
	node := t.TempDir()
	write := func(name, content string, mode os.FileMode) {
		require.NoError(t, os.MkdirAll(filepath.Dir(node+name), 0o755))
		require.NoError(t, os.WriteFile(node+name, []byte(content), mode))
	}
	write("/etc/java/java.security", "shipped", 0o644)
	write("/etc/maven/settings.xml", "a password", 0o644)
	write("/etc/redis/redis.conf", "shipped", 0o640)
	write("/etc/cron.d/job", "shipped", 0o644)
	write("/etc/pip.conf", "shipped", 0o644) // of no package
	status := "Package: all\nConffiles:\n"
	for _, name := range []string{"java/java.security", "maven/settings.xml", "redis/redis.conf", "cron.d/job", "deleted"} {
		status += fmt.Sprintf(" /etc/%s %x\n", name, md5.Sum([]byte("shipped")))
	}
	write("/var/lib/dpkg/status", status, 0o644)
	if got := slices.Collect(maps.Keys(packagedDefaults(node))); !slices.Equal(got, []string{"/etc/java/java.security"}) {
		t.Errorf("the defaults are %q", got)
	}

	write("/usr/lib/tmpfiles.d/a.conf", `# comment
d /run/postgresql 2775 postgres postgres - -
D /var/run/redis 0755 redis redis
d /run/sudo 0711 root root
d /var/log/postgresql 1775 postgres postgres
f /run/utmp 0664 utmp utmp
`, 0o644)
	if got := runDirectories(node); !slices.Equal(got, []string{"/run/postgresql", "/run/redis"}) {
		t.Errorf("the directories in /run are %q", got)
	}
}
