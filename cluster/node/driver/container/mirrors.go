package container

import (
	"context"
	"net/url"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/versions"
)

// Docker Hub's name in references, and its address. The engine uses mirrors only for the former.
const (
	hubDomain = "docker.io"
	hubHost   = "registry-1.docker.io"
)

// resolve looks up a reference in its registry, through the engine. login is encoded, or empty.
//
// A pull tries each mirror and then Docker Hub, but before Docker 25 a look-up stops at the first
// mirror that answers. If that fails, resolve queries the others by their host names.
func (s *imageStore) resolve(ctx context.Context, named reference.Named, login string) (registry.DistributionInspect, error) {
	resolved, err := s.engine().DistributionInspect(ctx, named.String(), login)
	if err == nil || reference.Domain(named) != hubDomain || versions.GreaterThanOrEqualTo(s.engine().ClientVersion(), "1.44") {
		return resolved, err
	}
	info, unknown := s.engine().Info(ctx)
	if unknown != nil {
		return resolved, classify("ask the Docker Engine for its mirrors", unknown)
	}
	if info.RegistryConfig == nil || len(info.RegistryConfig.Mirrors) == 0 {
		return resolved, err
	}
	var hosts []string
	for _, mirror := range info.RegistryConfig.Mirrors[1:] {
		if address, err := url.Parse(mirror); err == nil {
			hosts = append(hosts, address.Host)
		}
	}
	for _, host := range append(hosts, hubHost) {
		if resolved, err = s.engine().DistributionInspect(ctx, host+strings.TrimPrefix(named.String(), hubDomain), login); err == nil {
			break
		}
	}
	return resolved, err
}
