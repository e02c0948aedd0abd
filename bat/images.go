package bat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/ciaocloud/ciao/ccloudvm/image"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/busybox"
)

// source is an image that the tests' instances start from.
type source struct {
	name string // empty if there is none
	pull cluster.PullPolicy
	// content is uploaded to each tenant that uses the image. It is nil if the cluster has the
	// image already.
	content []byte
	problem error // why there is none
}

// publicImage returns the image of a public workload, or an empty source.
func (c *Cluster) publicImage(name string, kind cluster.Kind) source {
	i := slices.IndexFunc(c.workloads, func(w api.Workload) bool {
		return w.Visibility == cluster.Public && w.Name == name && w.Kind == kind
	})
	if i < 0 {
		return source{}
	}
	return source{name: c.workloads[i].Image, pull: c.workloads[i].Pull}
}

// chooseImages uses the images of a singlevm cluster, which saves an upload in each test. Elsewhere
// public workloads of those names can be anything, so it prefers images of our own.
func (c *Cluster) chooseImages(ctx context.Context) {
	c.busybox, c.tiny = c.publicImage("busybox", cluster.KindContainer), c.publicImage("tiny", cluster.KindVM)
	c.tiny.problem = errors.New("the cluster has no public workload tiny")
	if c.Image != "" {
		c.busybox = source{name: c.Image}
		return
	}
	if c.Directory != "" && c.busybox.name != "" {
		return
	}
	if c.onlyForeign(cluster.KindContainer) {
		c.busybox.problem = fmt.Errorf("%w: the tests make their container image from this machine's busybox, but no node is %s; "+
			"run them on a machine like the nodes, or name an image with --image", cluster.ErrInvalid, ownArchitecture)
	} else if content, err := busybox.Archive(ctx); err == nil {
		c.busybox = source{name: Prefix + "busybox", content: content}
	} else {
		c.busybox.problem = fmt.Errorf("%w: the tests make their container image from busybox, but %w; install busybox-static, or name an image with --image", cluster.ErrInvalid, err)
	}
}

// Prepare gets the images that the tests need, and builds that of VMs unless it is cached. Without
// a VM image those tests are skipped; without a container image it fails.
func (c *Cluster) Prepare(ctx context.Context, tests []Test, report image.Report) error {
	if c.busybox.name == "" {
		return c.busybox.problem
	}
	if c.Directory != "" && c.tiny.name != "" || c.emulated(EmulatedWithoutKVM) {
		return nil
	}
	if !slices.ContainsFunc(tests, func(t Test) bool { return t.Kind == cluster.KindVM || t.StartsVMs }) ||
		!slices.ContainsFunc(c.nodes, func(n api.Node) bool { return slices.Contains(n.Kinds, cluster.KindVM) }) {
		return nil
	}
	if c.onlyForeign(cluster.KindVM) {
		c.tiny.problem = fmt.Errorf("ours is for %s, and no such node runs VMs", ownArchitecture)
		return nil
	}
	disk, err := buildVMImage(ctx, report)
	var content []byte
	if err == nil {
		content, err = os.ReadFile(disk)
	}
	if err == nil {
		c.tiny = source{name: Prefix + "tiny", content: content}
	} else {
		c.tiny.problem = err
	}
	return context.Cause(ctx)
}

// buildVMImage builds the image tiny unless it is cached, and returns its path.
func buildVMImage(ctx context.Context, report image.Report) (string, error) {
	store, err := image.Open("")
	if err != nil {
		return "", err
	}
	built, err := store.Tiny(ctx, report)
	return built.Disk, err
}

// provide uploads one of our images to the tenant when it is first named.
func (n *Tenant) provide(ctx context.Context, name string) {
	c := n.t.Cluster
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range []source{c.busybox, c.tiny} {
		if s.content != nil && s.name == name && !slices.Contains(n.uploaded, name) {
			request := api.CreateImage{Name: name}
			if ownArchitecture != cluster.AMD64 { // the default, and older controllers refuse the field
				request.Architecture = ownArchitecture
			}
			n.Image(ctx, request, s.content)
			n.uploaded = append(n.uploaded, name)
		}
	}
}

// SharedImage returns the name of a container image that public workloads can use until the test
// ends. Call it before creating the tenants that use it, so that they are deleted first.
func (t *T) SharedImage(ctx context.Context) string {
	c := t.Cluster
	if c.busybox.content == nil {
		return c.busybox.name
	}
	name := t.Name("image")
	_, err := c.Operator.CreateImage(ctx, api.CreateImage{Name: name, Visibility: cluster.Internal, Bytes: int64(len(c.busybox.content))})
	t.Need(err, "create image %s", name)
	t.Cleanup(func(ctx context.Context) { t.Need(c.Operator.DeleteImage(ctx, name), "delete image %s", name) })
	_, err = c.Operator.UploadImage(ctx, name, 0, bytes.NewReader(c.busybox.content))
	t.Need(err, "upload image %s", name)
	return name
}

// WithBusybox makes a process run in our container image, so that it needs no busybox on its node.
func (c *Cluster) WithBusybox(workload api.CreateWorkload) api.CreateWorkload {
	if workload.Kind == cluster.KindProcess && c.busybox.content != nil {
		workload.Image = c.busybox.name
	}
	return workload
}
