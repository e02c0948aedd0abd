package vm

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/require"
)

// tinySeed has what people give other images in these forms, and prints what became of it.
const tinySeed = `#cloud-config
user: alice
users: [default, {name: Bob.B, ssh_authorized_keys: [of-bob]}]
ssh_authorized_keys: [of-nobody]
write_files:
- {path: /srv/octal, permissions: 0640, owner: "alice:alice", content: 1.10}
- {path: /srv/words, permissions: "0o600", content: yes}
- {path: /srv/packed, encoding: gz+b64, content: H4sIAAAAAAACAytPLFYoSEzOTk0BACzZUcEKAAAA}
- {path: /srv/gzip, encoding: gzip, content: !!binary H4sIAAAAAAACAytPLFYoSEzOTk0BACzZUcEKAAAA}
- {path: /srv/binary, content: !!binary aGVsbG8=}
- {path: /srv/binary, append: yes, content: " again"}
runcmd:
- cd /srv; for f in *; do echo "$f $(stat -c '%a %U' $f) $(cat $f)"; done
- cd /home; for f in */.ssh/authorized_keys; do echo "$f $(stat -c '%a %U' $f) $(cat $f)"; done
- cat /root/.ssh/authorized_keys
- [echo, 0.10, no, 007]
- for disk in /dev/disk/by-id/*; do echo "$disk $(head -c 4 $disk)"; done
- wget -T 9 http://127.0.0.1/
- PATH=/usr/bin:/bin; ip link show dev lo
`

// tinyImage builds the image tiny.
func tinyImage(t *testing.T) *driver.Image {
	t.Helper()
	store, err := image.Open("")
	if err != nil {
		t.Fatal(err)
	}
	tiny, err := store.Tiny(t.Context(), nil)
	if err != nil {
		require.ImageBuilder(t) // not needed for an image that is provided
		t.Fatal(err)
	}
	return &driver.Image{Path: tiny.Disk, ImageContent: cluster.ImageContent{Name: "tiny", Format: cluster.FormatQcow2}}
}

// TestTinySeed: the image tiny reads a seed as cloud-init does, and names disks as udev does.
func TestTinySeed(t *testing.T) {
	require.Slow(t)
	b := newBench(t)
	instance, data, more := b.instance(), volume(t, "data"), volume(t, "more")
	instance.Spec.Requirements.MemoryMiB, instance.Spec.CloudInit = 128, tinySeed
	instance.Image = tinyImage(t)
	instance.Volumes = []driver.Volume{data}
	// by this one, which knows the image
	if err := b.Driver.Create(t.Context(), instance, nil); err != nil {
		t.Fatal(err)
	}
	b.begin(t, instance)
	console := strings.ReplaceAll(b.awaitBoot(t, instance.ID, 1), "\r", "")
	for _, want := range []string{
		"octal 640 alice 1.10", "words 600 root yes", "packed 644 root was packed", "gzip 644 root was packed", "binary 644 root hello again",
		"Bob.B/.ssh/authorized_keys 600 Bob.B of-bob", "alice/.ssh/authorized_keys 600 alice of-nobody", "of-nobody", "0.10 no 007",
		byID(data) + " data", "wget: can't connect to remote host (127.0.0.1): Connection refused",
		"link/loopback 00:00:00:00:00:00 brd 00:00:00:00:00:00",
	} {
		if !strings.Contains(console, want+"\n") {
			t.Errorf("the console does not have the line %q", want)
		}
	}
	if t.Failed() {
		t.Log(console)
	}
	if err := b.Attach(t.Context(), instance.ID, more); err != nil {
		t.Fatal(err)
	}
	b.types(t, instance.ID, "until [ -e "+byID(more)+" ]; do sleep 1; done; head -c 4 "+byID(more)+"; echo ' is there'", "more is there")
}

// byID is where a guest finds a volume, by docs/use/volumes.md.
func byID(v driver.Volume) string { return "/dev/disk/by-id/virtio-" + v.ID[:20] }
