package supply

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config/machine"
)

// Version is a hash of a file's base name, type and content.
type Version [versionBytes]byte

const (
	versionBytes = 8
	maxVersions  = 2 * maxFolderEntries // of one volume; the oldest are forgotten
)

// fillRecorded is a sentinel. It marks a record that includes the versions of the volume's first
// upload.
var fillRecorded Version

// HashFile returns a writer for the content of a file, and a function that returns its version.
func HashFile(h *tar.Header) (content io.Writer, version func() Version) {
	sum := sha256.New()
	fmt.Fprintf(sum, "%q %c %q\n", path.Base(h.Name), h.Typeflag, h.Linkname)
	return sum, func() Version { return Version(sum.Sum(nil)) }
}

// Sent records, in the user's cache, the versions that this machine has sent to the volume of a
// mounted folder. A watch replaces no others, because a service may have written them.
type Sent struct {
	machine machine.Machine
	volume  api.Volume
	order   []byte // the versions, oldest first
	known   map[Version]bool
}

// SentTo reads the record of a volume.
func SentTo(m machine.Machine, v api.Volume) *Sent {
	s := &Sent{machine: m, volume: v, known: map[Version]bool{}}
	s.Reread()
	return s
}

func (s *Sent) key() string { return fmt.Sprintf("sent/%.16x", sha256.Sum256([]byte(s.volume.ID))) }

// Reread adds what other commands have recorded in the meantime.
func (s *Sent) Reread() {
	for data := s.machine.Recall(s.key()); len(data) >= versionBytes; data = data[versionBytes:] {
		s.add(Version(data))
	}
}

func (s *Sent) add(v Version) {
	if !s.known[v] {
		s.known[v], s.order = true, append(s.order, v[:]...)
	}
}

// Add records versions.
func (s *Sent) Add(versions []Version) {
	s.Reread()
	for _, v := range versions {
		s.add(v)
	}
	s.order = s.order[max(0, len(s.order)-maxVersions*versionBytes):]
	s.machine.Remember(s.key(), s.order)
}

// Has reports whether a file in the volume came from the user. If this machine has no record of
// the first upload, that includes all files that are older than the volume.
func (s *Sent) Has(v Version, modified time.Time) bool {
	older := modified.Add(time.Second).Before(s.volume.Created) // archives truncate times to seconds
	return s.known[v] || older && s.volume.Image != "" && !s.known[fillRecorded]
}

// CopiedIn records that a local path was copied into an instance, so that a watch may replace its
// files in the instance's mounted folders.
func CopiedIn(ctx context.Context, c *client.Client, m machine.Machine, local string, instance api.Instance, remote string) error {
	remote = path.Join("/", remote)
	volumes, err := c.Volumes(ctx)
	volumes = slices.DeleteFunc(volumes, func(v api.Volume) bool {
		return v.Folder.Path == "" || !slices.ContainsFunc(v.Mounts(), func(at api.VolumeMount) bool {
			_, inside := machine.Below(at.Target, remote)
			_, around := machine.Below(remote, at.Target)
			return at.Instance == instance.ID && (inside || around)
		})
	})
	if len(volumes) == 0 {
		return err
	}
	var t *tree
	if local, err = m.Abs(local); err == nil {
		t, err = scan(ctx, m, local, true, limits{maxFolderEntries, maxFolderBytes})
	}
	if err == nil {
		_, err = t.pack(ctx, io.Discard, noMeter{})
	}
	if err != nil {
		return context.Cause(ctx) // a watch keeps these files, and says so
	}
	// The tree's root is named ".", but in the volume it has the name of the local path.
	if root := *t.entries[0].header; root.Typeflag == tar.TypeDir {
		root.Name = filepath.Base(local)
		_, version := HashFile(&root)
		t.versions = append(t.versions, version())
	}
	for _, v := range volumes {
		SentTo(m, v).Add(t.versions)
	}
	return nil
}
