package container

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/wait"
)

// containerd's image store does not download a layer that it has already unpacked for another
// image. The resulting image runs, but Docker 28.0 to 29.1.1 inspects it, and every commit on top
// of it, without a configuration or layers (https://github.com/moby/moby/issues/49784). A new
// container still inherits the configuration, so it is read from a container that never starts.

// described reports whether an inspect result includes the image's configuration and layers.
func described(found image.InspectResponse) bool {
	return found.Config != nil && found.RootFS.Type != ""
}

// errUnreadable means that an image exists, but its configuration cannot be read.
var errUnreadable = fmt.Errorf("%w: the Docker Engine cannot read the image's configuration", cluster.ErrUnavailable)

// maxCachedConfigs bounds the cache of imageConfigs, in bytes.
const maxCachedConfigs = 8 << 20

// imageConfigs reads the configurations that the engine omits from inspect results.
type imageConfigs struct {
	*engineClient
	cluster string
	node    string

	mu     sync.Mutex
	cached map[string][]byte // JSON by image id
	bytes  int
}

// complete adds the configuration to an inspect result that lacks it. The layers stay unknown, as
// do the image's SHELL and its labels LabelCluster and LabelInstance.
func (c *imageConfigs) complete(ctx context.Context, found image.InspectResponse) (image.InspectResponse, error) {
	if described(found) {
		return found, nil
	}
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	for {
		if config := c.lookUp(found.ID); config != nil {
			found.Config = nil
			err := json.Unmarshal(config, &found.Config)
			return found, err
		}
		config, err := c.read(ctx, found.ID)
		if config != nil {
			c.store(found.ID, config)
		} else if err == nil {
			err = wait.Sleep(ctx, 20*time.Millisecond)
		}
		if err != nil {
			return found, err
		}
	}
}

// read returns an image's configuration as JSON, or nil if another caller is creating or has just
// removed the temporary container.
func (c *imageConfigs) read(ctx context.Context, imageID string) ([]byte, error) {
	name := c.prefix() + strings.TrimPrefix(imageID, "sha256:")
	config := &container.Config{Image: imageID, Labels: c.labels()}
	host := &container.HostConfig{NetworkMode: "none"}
	_, err := c.engine().ContainerCreate(ctx, config, host, nil, nil, name)
	if cerrdefs.IsInvalidArgument(err) { // the image may have no command
		config.Cmd = []string{noCommand}
		_, err = c.engine().ContainerCreate(ctx, config, host, nil, nil, name)
	}
	if cerrdefs.IsNotFound(err) { // not wrapped: callers must not conclude that the image is absent
		return nil, fmt.Errorf("%w: %v", errUnreadable, err)
	} else if err != nil && !cerrdefs.IsConflict(err) {
		return nil, err
	}
	found, err := c.engine().ContainerInspect(ctx, name)
	if cerrdefs.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if err := c.remove(ctx, found.ID); err != nil {
		return nil, err
	}
	delete(found.Config.Labels, LabelCluster)
	delete(found.Config.Labels, LabelInstance)
	if len(found.Config.Cmd) == 1 && found.Config.Cmd[0] == noCommand {
		found.Config.Cmd = nil
	}
	return json.Marshal(found.Config)
}

// noCommand stands in for the command of an image that has none.
const noCommand = "/ciao-never-started"

// prefix begins the names of this node's temporary containers.
func (c *imageConfigs) prefix() string { return Name(c.node, "config") + "-" }

// labels returns the labels of a temporary container. The empty LabelInstance overrides that of a
// kept image, so that the container is not mistaken for the instance.
func (c *imageConfigs) labels() map[string]string {
	return map[string]string{LabelCluster: c.cluster, LabelInstance: ""}
}

func (c *imageConfigs) remove(ctx context.Context, containerID string) error {
	err := c.engine().ContainerRemove(ctx, containerID, container.RemoveOptions{RemoveVolumes: true})
	if cerrdefs.IsNotFound(err) || cerrdefs.IsConflict(err) { // another caller was faster
		return nil
	}
	return err
}

// collect removes the temporary containers that an interrupted read left. A running read retries.
func (c *imageConfigs) collect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	filter := filters.NewArgs(filters.Arg("label", LabelCluster+"="+c.cluster), filters.Arg("name", "^/?"+c.prefix()))
	left, err := c.engine().ContainerList(ctx, container.ListOptions{All: true, Filters: filter})
	for _, one := range left {
		err = errors.Join(err, c.remove(ctx, one.ID))
	}
	return classify("remove temporary containers", err)
}

func (c *imageConfigs) lookUp(imageID string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cached[imageID]
}

func (c *imageConfigs) store(imageID string, config []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes += len(config); c.cached == nil || c.bytes > maxCachedConfigs {
		c.cached, c.bytes = map[string][]byte{}, len(config)
	}
	c.cached[imageID] = config
}
