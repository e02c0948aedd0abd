package supply

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/internal/imageupload"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// The origin of an upload is one of these prefixes and a hash of what it was made from.
const (
	fromBuild  = "build:"
	fromPull   = "pull:"
	fromFolder = "folder:" // mounted read-only
	forFill    = "fill:"   // a folder that fills a volume once
)

// content is new content for the image of a name. It is uploaded under its version name, and then
// swaps names with the old image, which the instances and the previous revision keep using.
type content struct {
	place   string
	request api.CreateImage
	file    machine.Spool // nil in a dry run, and if it is staged already
	id      string        // of the staged upload
}

// versionName is the name of an upload while it is staged, and after it was superseded.
func versionName(project, name, origin string) string {
	return fmt.Sprintf("%s.%.6x", shorten(name, 50), sha256.Sum256([]byte(project+"/"+name+"/"+origin)))
}

var versionSuffix = lazyregexp.New(`\.[0-9a-f]{12}$`)

func shorten(name string, length int) string {
	return strings.TrimRight(name[:min(len(name), length)], ".-")
}

func (s *Supply) newContent(place, name string, format cluster.ImageFormat) *content {
	return &content{place: place, request: api.CreateImage{Name: name, Project: s.name, Format: format}}
}

func (c *content) versionName() string {
	return versionName(c.request.Project, c.request.Name, c.request.Origin)
}

// keep records that the project uses an image as it is.
func (s *Supply) keep(name string) {
	s.wanted[name] = true
	s.Changes = append(s.Changes, Change{"image", name, api.PutUnchanged})
}

// reuse reports whether the cluster has content of that origin already, under its name or staged.
func (s *Supply) reuse(c *content) bool {
	has := func(image api.Image) bool {
		return image.State == cluster.ImageActive && image.Project == s.name && image.Origin == c.request.Origin
	}
	if has(s.images[c.request.Name]) {
		s.keep(c.request.Name)
		return true
	}
	staged := s.images[c.versionName()]
	if has(staged) {
		c.id, c.request.Digest, c.request.Format = staged.ID, staged.Digest, staged.Format
		c.request.Bytes = staged.Bytes
		s.add(c)
	}
	return has(staged)
}

// add records content that Send will upload.
func (s *Supply) add(c *content) {
	name, result, assumed := c.request.Name, api.PutCreated, c.request
	if _, exists := s.images[name]; exists {
		result = api.PutChanged
	}
	if staged, begun := s.images[c.versionName()]; begun {
		assumed.Bytes = max(1, assumed.Bytes-staged.Bytes) // the quota counts that already
	}
	s.wanted[name], s.wanted[c.versionName()] = true, true
	s.uploads, s.Assumed.Images = append(s.uploads, c), append(s.Assumed.Images, assumed)
	s.Changes = append(s.Changes, Change{"image", name, result})
}

// addUnknown adds a placeholder for an image that a dry run neither builds nor pulls.
func (s *Supply) addUnknown(c *content) {
	c.request.Bytes, c.request.Digest = 1, "sha256:"+strings.Repeat("0", 2*sha256.Size)
	s.add(c)
}

// spool measures what write produces, and keeps it in a temporary file unless this is a dry run.
func (s *Supply) spool(c *content, write func(io.Writer) error) (err error) {
	defer s.options.Meter.Clear()
	sum, out := sha256.New(), io.Discard
	if !s.options.DryRun {
		if c.file, err = s.machine.Spool(); err != nil {
			return temporary(err)
		}
		out = c.file
	}
	buffered := bufio.NewWriterSize(writerFunc(func(data []byte) (int, error) {
		sum.Write(data)
		c.request.Bytes += int64(len(data))
		n, err := out.Write(data)
		return n, temporary(err)
	}), 256<<10)
	err = write(buffered)
	if err = cmp.Or(buffered.Flush(), err); err != nil { // a failed write is the cause of the other
		c.close()
	}
	c.request.Digest = fmt.Sprintf("sha256:%x", sum.Sum(nil))
	return err
}

func temporary(err error) error {
	if err == nil || errors.Is(err, cluster.ErrTooLarge) {
		return err
	}
	return fmt.Errorf("cannot write a temporary file: %w; free some space there, or set TMPDIR", err)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(data []byte) (int, error) { return f(data) }

func (c *content) close() {
	if c.file != nil {
		c.file.Close()
		c.file = nil
	}
}

// stage uploads content under its version name. It resumes an interrupted upload of the same bytes,
// and replaces one of different bytes: two runs of docker save may differ.
func (s *Supply) stage(ctx context.Context, c *content) error {
	if c.id != "" {
		return nil
	}
	request := c.request
	request.Name = c.versionName()
	if request.Format != cluster.FormatTar {
		request.Format = "" // docker save writes either kind of archive
	}
	if old, begun := s.images[request.Name]; begun && old.Project == s.name && old.Digest != request.Digest {
		if err := s.c.DeleteImage(ctx, old.ID); err != nil {
			return err
		}
	}
	s.say("uploading image %s (%s)", c.request.Name, nouns.Size(request.Bytes))
	defer s.options.Meter.Clear()
	image, err := imageupload.File(ctx, s.c, request, c.file, s.options.Meter)
	c.id = image.ID
	c.close()
	return cluster.Wrap(err, "upload image %s", c.request.Name)
}

// activate gives staged content its name.
func (s *Supply) activate(ctx context.Context, c *content) error {
	update := api.UpdateImage{Name: c.request.Name}
	old, exists := s.images[update.Name]
	if exists {
		update.Former = s.formerName(old)
	}
	if _, err := s.c.UpdateImage(ctx, c.id, update); err != nil {
		return fmt.Errorf("replace image %s: %w", update.Name, err)
	}
	if exists && old.Project != s.name {
		s.say("note: the earlier image %s is kept as %s", old.Name, update.Former)
	}
	return nil
}

// formerName returns a free version name for an image that loses its name.
func (s *Supply) formerName(old api.Image) string {
	name := versionName(old.Project, old.Name, old.Origin)
	if _, taken := s.images[name]; taken || old.Origin == "" {
		return versionName(old.Project, old.Name, old.ID)
	}
	return name
}
