package container_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

// The keys work together, and still do after a restart and in a container that replaces the first.
func TestContainerKeys(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	c := n.changing(t, n.image(t, container.Config{
		Shell:       []string{"/bin/ash", "-ec"},
		Healthcheck: &container.HealthConfig{Test: []string{"CMD-SHELL", "true"}, Retries: 7},
		Volumes:     map[string]struct{}{"/cache": {}},
	}, 0))
	c.instance.Secrets = t.TempDir()
	require.NoError(t, errors.Join(os.Chmod(c.instance.Secrets, 0o755), os.WriteFile(filepath.Join(c.instance.Secrets, "key"), []byte("secret\n"), 0o644)))
	c.instance.Spec.User, c.instance.Spec.Directory = "web", "/work/here"
	c.instance.Spec.Options = cluster.Options{
		Hostname: "mail.example.org",
		ReadOnly: true,
		Secrets:  []string{"key"},
		Files:    []cluster.File{{Target: "/conf/app", Content: "file\n"}, {Target: "/link/db/file", Content: "linked\n"}},
		Tmpfs: []cluster.Tmpfs{
			{Target: "/run"},
			{Target: "/cache", SizeMiB: 1, Mode: "0750", UID: 472, GID: 5},
			{Target: "/dev/shm", SizeMiB: 2},
			{Target: "/link/db"},
		},
		Ulimits: map[string]cluster.Ulimit{"nofile": {Soft: 300, Hard: 300}, "cpu": {Soft: 100, Hard: 200}, "memlock": {Soft: -1, Hard: -1}},
		Sysctls: map[string]string{"net.core.somaxconn": "77", "kernel.msgmax": "9000"},
		Groups:  []string{"4000"},
		Hosts:   []cluster.HostEntry{{Name: "six", Address: "2001:db8::1"}},
	}
	conf, data := emptyVolume(t, "/conf"), emptyVolume(t, "/data")
	conf.ReadOnly = true
	require.NoError(t, os.WriteFile(filepath.Join(conf.Place.Directory, "app"), nil, 0o644))
	check := func() {
		t.Helper()
		c.want("hostname; grep -c 'org.tenant' /etc/hosts || pwd; id -G; grep six /etc/hosts", "mail.example.org 0 /work/here 10 4000 2001:db8::1 six")
		// The soft nofile is not checked, because runc's Go runtime may raise it during an exec.
		c.want("ulimit -St; ulimit -Ht; ulimit -Hn; cat /proc/sys/net/core/somaxconn /proc/sys/kernel/msgmax /run/secrets/key /conf/app /srv/db/file", "100 200 300 77 9000 secret file linked")
		c.want("grep -c ' / [a-z]* ro,' /proc/mounts; ls /cache; touch /cache/a /run/a; stat -c '%a %u:%g' /run /cache", "1 1777 0:0 750 472:5")
		c.want("grep -E ' (/cache|/dev/shm) ' /proc/mounts | grep -o 'noexec.*size=[0-9]*' | sed s/,.*=/=/ | sort", "noexec=1024 noexec=2048")
		got, err := n.driver.ImageCheck(t.Context(), c.instance.ID)
		if want := (cluster.Health{Command: []string{"/bin/ash", "-ec", "true"}, Retries: 7}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("generation %d: the image's check is %+v, %v", c.instance.Generation, got, err)
		}
	}
	c.with(conf)
	check()
	c.with(conf)
	check()
	c.with(conf, data)
	check()
	c.want("stat -c %U /conf/app", "web")

	err := n.driver.CopyOut(t.Context(), c.instance.ID, driver.Copy{Path: "/conf/app", Scratch: t.TempDir()}, io.Discard)
	if err != nil && !(errors.Is(err, cluster.ErrConflict) && strings.Contains(err.Error(), `"/conf/app" is mounted inside`)) {
		t.Errorf("copy with a file in a read-only volume: got %v, want success or the engine's limit", err)
	}
	c.with(data)
	for target, want := range map[string]error{"/data": nil, "/srv": cluster.ErrPermission, "/run": cluster.ErrInvalid, "/srv/db": cluster.ErrInvalid} {
		archive := archiveOf(t, member{tar.Header{Name: "sent", Mode: 0o644}, "sent"})
		err := n.driver.CopyIn(t.Context(), c.instance.ID, driver.Copy{Path: target, Scratch: t.TempDir()}, bytes.NewReader(archive))
		if !errors.Is(err, want) {
			t.Errorf("copy to %s: got %v, want %v", target, err, want)
		}
	}
	c.want("cat /data/sent", "sent")
	c.delete()
}

// A shell without a script stays up only while its input is open.
func TestTerminal(t *testing.T) {
	require.Docker(t)
	require.Root(t)
	n := newNode(t, "")
	c := n.changing(t, n.image(t, container.Config{
		Entrypoint: []string{"false"},
		Cmd:        []string{"sh", "-c", "test -t 0 && printf '\\1first\\nprompt'; touch /begun; read line"},
		Env:        []string{"GONE=image", "KEPT=image", "SET=image"},
	}, 0))
	spec := &c.instance.Spec
	spec.Entrypoint, spec.Command, spec.Environment = []string{""}, nil, map[string]string{"SET": "own"}
	spec.Options = cluster.Options{
		TTY:              true,
		StdinOpen:        true,
		UnsetEnvironment: []string{"GONE", "SET"},
		DNS:              []string{"127.0.0.2"},
		DNSSearch:        []string{"a.test"},
	}
	// The second run is in a container that replaces the first.
	for _, volumes := range [][]driver.Volume{nil, {emptyVolume(t, "/data")}} {
		c.with(volumes...)
		c.want("until rm /begun 2>/dev/null; do :; done; echo ${GONE-unset} $KEPT $SET; grep search /etc/resolv.conf",
			"unset image own search tenant.test a.test")
		ctx, cancel := context.WithTimeout(t.Context(), patient)
		reader, writer := io.Pipe()
		go func() { writer.CloseWithError(n.driver.Logs(ctx, c.instance.ID, -1, true, writer)) }()
		const want = "\x01first\r\nprompt"
		got := make([]byte, len(want))
		_, err := io.ReadFull(reader, got)
		cancel()
		reader.Close()
		if err != nil || string(got) != want || !c.inspect().State.Running {
			t.Errorf("the log is %q, %v; the state is %+v", got, err, c.inspect().State)
		}
	}
	c.delete()
}

func TestNetworkSysctls(t *testing.T) {
	require.Slow(t)
	require.Docker(t)
	require.Root(t)
	for networks, n := range []*node{newNode(t, ""), newNetworkedNode(t)} {
		c := n.changing(t, busybox)
		c.instance.Spec.Sysctls = map[string]string{"net.ipv4.conf.all.secure_redirects": "0", "net.ipv4.conf.eth0.arp_ignore": "2"}
		for range 2 {
			c.with().want("cd /proc/sys/net/ipv4/conf; cat all/secure_redirects eth0/arp_ignore", "0 2")
		}
		if got := n.networks(t); got != networks {
			t.Errorf("%d engine networks, want %d", got, networks)
		}
		c.delete()
	}
}

func TestImpossibleKeys(t *testing.T) {
	require.Docker(t)
	n := newNode(t, "")
	readOnly := emptyVolume(t, "/conf")
	readOnly.ReadOnly = true
	for want, change := range map[string]func(*cluster.WorkloadSpec){
		`no user or group "ghosts"`:      func(s *cluster.WorkloadSpec) { s.Groups = []string{"ghosts"} },
		"sysctl net.ipv4.ip_default_ttl": func(s *cluster.WorkloadSpec) { s.Sysctls = map[string]string{"net.ipv4.ip_default_ttl": "999"} },
		"sysctl net.ipv4.conf.eth0.none": func(s *cluster.WorkloadSpec) { s.Sysctls = map[string]string{"net.ipv4.conf.eth0.none": "1"} },
		"this node allows at most": func(s *cluster.WorkloadSpec) {
			s.Ulimits = map[string]cluster.Ulimit{"nofile": {Soft: 1 << 40, Hard: -1}}
		},
		"has no command": func(s *cluster.WorkloadSpec) {
			s.Image, s.Entrypoint, s.Command = n.image(t, container.Config{}, 0), []string{""}, nil
		},
		"working directory is a file":     func(s *cluster.WorkloadSpec) { s.Directory = "/bin/sh" },
		`"/conf/a" is inside a read-only`: func(s *cluster.WorkloadSpec) { s.Files = []cluster.File{{Target: "/conf/a"}} },
	} {
		instance := n.instance(t, untilStopped)
		instance.Volumes = []driver.Volume{readOnly}
		change(&instance.Spec)
		err := n.driver.Create(t.Context(), instance, nil)
		if err == nil {
			err = n.driver.Start(t.Context(), instance.ID)
		}
		if !errors.Is(err, cluster.ErrInvalid) || errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
}
