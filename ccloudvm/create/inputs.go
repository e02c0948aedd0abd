package create

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/guestos"
	"github.com/ciaocloud/ciao/ccloudvm/layer"
)

// A set-up can read and write the instance's mounts. The directories that it accessed are the
// inputs of its layer; mounts that it did not touch do not restrict the layer's use.

// trackedMounts returns the mounts whose contents may decide the result of a set-up.
func (c *creation) trackedMounts() []ccloudvm.Mount {
	spec := c.record.Spec
	ignored := slices.Clone(spec.CacheIgnore)
	if len(spec.Programs) > 0 { // they are part of the key
		ignored = append(ignored, ccloudvm.ProgramsTag)
	}
	for _, name := range spec.Images {
		ignored = append(ignored, ccloudvm.ImageTag(name))
	}
	for _, m := range spec.VM.Mounts {
		if slices.Contains(ignored, m.Tag) {
			ignored = append(ignored, m.InGuest())
		}
	}
	return slices.DeleteFunc(slices.Clone(spec.VM.Mounts), func(m ccloudvm.Mount) bool { return slices.Contains(ignored, m.InGuest()) })
}

// conclude cleans up after a set-up that succeeded, and notes which mounts it has accessed. It must
// run before ccloudvm itself touches them.
func (c *creation) conclude(ctx context.Context, g *guestos.Guest) error {
	c.accessed = c.trackedMounts()
	var tags []string
	for _, m := range c.accessed {
		tags = append(tags, m.Tag)
	}
	out, err := guestos.AsRoot(ctx, g, "conclude.sh", nil, tags...)
	if err == nil && c.guest.boots <= 1 { // a reboot resets the counters
		tags = strings.Split(out, "\n")
		c.accessed = slices.DeleteFunc(c.accessed, func(m ccloudvm.Mount) bool { return !slices.Contains(tags, m.Tag) })
	}
	return err
}

// inputsOf fingerprints the mounts that a set-up accessed. It fails if one has changed since the
// set-up began: a layer could not repeat what the set-up wrote there.
func inputsOf(ctx context.Context, accessed []ccloudvm.Mount, began time.Time) ([]layer.Input, error) {
	var inputs []layer.Input
	for _, m := range accessed {
		digest, changed, err := layer.Fingerprint(ctx, m.Path)
		if err == nil && changed.After(began) {
			err = errors.New("it changed meanwhile")
		}
		if err != nil {
			return nil, fmt.Errorf("it accessed %s, and %w", m.Path, err)
		}
		inputs = append(inputs, layer.Input{Path: m.Path, Guest: m.InGuest(), ReadOnly: m.ReadOnly, Fingerprint: digest})
	}
	return inputs, nil
}

// matcher compares the inputs of layers with an instance's mounts. It walks each directory once.
type matcher struct {
	mounts       []ccloudvm.Mount
	fingerprints map[string]string
}

// stale returns the guest path of an input that the instance does not have as it was, or "".
func (m *matcher) stale(ctx context.Context, inputs []layer.Input) string {
	for _, input := range inputs {
		if !slices.ContainsFunc(m.mounts, func(m ccloudvm.Mount) bool {
			return m.Path == input.Path && m.InGuest() == input.Guest && m.ReadOnly == input.ReadOnly
		}) {
			return input.Guest
		}
		if _, known := m.fingerprints[input.Path]; !known {
			digest, _, err := layer.Fingerprint(ctx, input.Path)
			if err != nil {
				return input.Guest
			}
			m.fingerprints[input.Path] = digest
		}
		if m.fingerprints[input.Path] != input.Fingerprint {
			return input.Guest
		}
	}
	return ""
}

// mentions reports whether a cloud-config refers to a mount, other than to mount it. Such a set-up
// may act on the mount's absence, which leaves no trace.
func mentions(config string, m ccloudvm.Mount, user string) bool {
	place := m.InGuest()
	names := regexp.QuoteMeta(strings.TrimPrefix(place, "/home/"+user+"/")) + `([^\w.-]|$)`
	if parent := filepath.Dir(place); parent != "/" {
		names += "|" + regexp.QuoteMeta(parent+"/*")
	}
	pattern := regexp.MustCompile(`(^|[^\w.-]|\\[nt])(` + names + `)`)
	for line := range strings.Lines(config) { // JSON, with one command a line
		if !strings.Contains(line, "/run/ccloudvm-mounted-") && !strings.Contains(line, "echo task Mounting ") && pattern.MatchString(line) {
			return true
		}
	}
	return false
}
