package container

import (
	"context"
	"sync"

	"github.com/docker/docker/api/types/image"
)

// imageStore gets the images of workloads into the engine, by pulls and loads, and decides which
// tenant may use which. Start reading at baseImage.
type imageStore struct {
	*connection
	configs *imageConfigs
	pulls   sync.Map // a *pull by its key
	retries retries
	absent  sync.Map // an absence by the name of its grant
	// the cluster.ImagePin of containers without labelPin, by their image
	unlabelled sync.Map
	pulled     *pulledImages
	receipts   sync.Mutex // held while one is made
}

func newImageStore(c *connection) *imageStore {
	return &imageStore{connection: c, pulled: openPulledImages(c.config.PulledFile, c.log), configs: &imageConfigs{engineClient: c.engineClient, cluster: c.config.Cluster, node: c.config.Node}}
}

func (s *imageStore) inspectImage(ctx context.Context, reference string) (image.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	return s.engine().ImageInspect(ctx, reference)
}

// describeImage is inspectImage for callers that need the configuration.
func (s *imageStore) describeImage(ctx context.Context, reference string) (image.InspectResponse, error) {
	found, err := s.inspectImage(ctx, reference)
	if err != nil {
		return found, err
	}
	return s.configs.complete(ctx, found)
}
