package drivertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

// withSecret gives an instance the secret "key", as the launcher does.
func (s *suite) withSecret(instance driver.Instance, value string) driver.Instance {
	s.Helper()
	if instance.Secrets == "" {
		instance.Secrets, instance.Spec.Secrets = filepath.Join(s.files("/").Place.Directory, "values"), []string{"key"}
		require.NoError(s, os.Mkdir(instance.Secrets, 0o755))
	}
	require.NoError(s, driver.WriteSecrets(instance.Secrets, instance.Spec, map[string][]byte{"key": []byte(value), "moved": []byte(value)}))
	return instance
}

// configuration checks files, secrets, /dev/shm and capabilities as an ordinary user. The command
// is itself one of the files. A later generation with volumes sees the secret's new value, and the
// volumes get neither the secret nor a file's content.
func configuration(s *suite) {
	instance := s.withSecret(s.instance(), "")
	instance.Spec.Secrets = append(instance.Spec.Secrets, "moved")
	instance.Spec.SecretTargets = map[string]string{"/etc/ssl/a.pem": "moved", "/data/pem": "moved", "/run/secrets/db/pem": "moved", "/var/run/secrets/pem": "moved"}
	instance = s.withSecret(instance, "first")
	checks := map[string]string{
		"owner and mode":    `[ "$(stat -c '%u %g %a' '/etc/app/a b.key')" = "1234 1234 600" ]`,
		"content":           `[ "$(od -An -tx1 '/etc/app/a b.key')" = " 00 ff 0d 0a" ]`,
		"read-only files":   `! (echo >>'/etc/app/a b.key') 2>/dev/null`,
		"read-only secrets": `grep -q " /run/secrets [a-z0-9]* ro," /proc/mounts`,
		"secret targets":    `for f in /etc/ssl/a.pem /data/pem /run/secrets/db/pem /var/run/secrets/pem; do [ "$(cat $f)" = "$(cat /run/secrets/key)" ] || exit; done; [ ! -e /run/secrets/moved ]`,
		"file in a volume":  `[ "$(cat /data/conf)" = inner ]`,
		"shared memory":     `set -- $(df -Pk /dev/shm | tail -1) && [ $2 = 8192 ]`,
	}
	if instance.Kind == cluster.KindContainer {
		instance.Spec.Capabilities = &cluster.Capabilities{Drop: []string{"all"}, Add: []string{"net_bind_service"}}
		checks["capabilities"] = `grep -q "^CapBnd:.0*400$" /proc/self/status`
	}
	script := "#!/bin/sh\n"
	for name, check := range checks {
		script += fmt.Sprintf("(%s) || echo fails: %s\n", check, name)
	}
	instance.Spec.User, instance.Spec.ShmMiB, instance.Spec.Command = "1234:1234", 8, []string{"/opt/app/check"}
	instance.Spec.Files = []cluster.File{
		{Target: "/opt/app/check", Mode: "0700", Content: script + `echo "secret $(cat /run/secrets/key)"`},
		{Target: "/etc/app/a b.key", Mode: "600", Content: "AP8NCg==", Base64: true},
		{Target: "/data/conf", Content: "inner"},
	}
	s.run(instance)
	s.becomes(instance, driver.Ended)
	first := s.printed(instance)
	instance = s.withSecret(instance, "second")
	instance.Generation, instance.Volumes = 2, []driver.Volume{s.files("/data"), s.files("/run")}
	s.run(instance)
	s.becomes(instance, driver.Ended)
	for name, i := range map[string]int{"conf": 0, "pem": 0, "secrets/key": 1} {
		if content, _ := os.ReadFile(filepath.Join(instance.Volumes[i].Place.Directory, name)); len(content) > 0 {
			s.Errorf("a volume has %s with %q", name, content)
		}
	}
	// A container that is replaced starts a new log.
	if second := strings.TrimPrefix(s.printed(instance), first); first != "secret first\n" || second != "secret second\n" {
		s.Errorf("the generations printed %q and %q", first, second)
	}
}

// configurationBehindLinks: links in a volume lead to places in the instance, never on the node.
// A target that is a directory is refused.
func configurationBehindLinks(s *suite) {
	node, data := s.files("/").Place.Directory, s.files("/data")
	require.NoError(s, os.WriteFile(filepath.Join(node, "file"), []byte("of the node"), 0o644))
	require.NoError(s, os.Symlink(node, filepath.Join(data.Place.Directory, "absolute")))
	require.NoError(s, os.Symlink("../../../../../../../../../../.."+node+"/file", filepath.Join(data.Place.Directory, "relative")))
	instance := s.instance()
	instance.Volumes = []driver.Volume{data}
	instance.Spec.Files = []cluster.File{{Target: "/data/absolute/new", Content: "one "}, {Target: "/data/relative", Content: "two"}}
	if got := s.output(instance, "cat /data/absolute/new /data/relative"); got != "one two" {
		s.Errorf("the instance read %q", got)
	}
	entries, _ := os.ReadDir(node)
	if content, _ := os.ReadFile(filepath.Join(node, "file")); len(entries) != 1 || string(content) != "of the node" {
		s.Errorf("the node has %v, and its file holds %q", entries, content)
	}

	misplaced := s.instance()
	misplaced.Spec.Files = []cluster.File{{Target: "/etc"}}
	err := s.Driver.Create(s.ctx, misplaced, nil)
	if err == nil {
		s.Port(s.T, misplaced)
		err = s.Driver.Start(s.ctx, misplaced.ID)
	}
	if s.refused("put a file at /etc", err, cluster.ErrInvalid); !strings.Contains(err.Error(), "a directory") {
		s.Errorf("the refusal does not name the cause: %v", err)
	}
}
