package container

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// An image that is pulled with a login never has a name that makes it shared (docs/adr/0050). The
// engine holds the only records, so they hold for all nodes that use it:
//
//   - A grant is a tag of the image that lets one tenant use it for one reference.
//   - A mark is a tag of an empty image. It says that a name REPOSITORY@DIGEST may come from a
//     private pull. It is made before that pull, and stays until the cluster is removed.

// PrivateRepositories is the prefix of the names of grants and marks.
const PrivateRepositories = "ciao-private"

func (s *imageStore) grantRepository() string { return PrivateRepositories + "/" + s.config.Cluster }

func markRepository(clusterName string) string {
	return PrivateRepositories + "/" + clusterName + "/marks"
}

func hashOf(parts ...string) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

var notInTag = lazyregexp.New(`[^A-Za-z0-9.-]`)

// grant names the grant of the instance's tenant for its image; empty if that cannot be pulled. The
// tag begins with the reference only so that `docker images` shows where the image is from.
func (s *imageStore) grant(instance driver.Instance) string {
	named, err := reference.ParseDockerRef(instance.Spec.Image)
	if err != nil || instance.Image != nil {
		return ""
	}
	return s.grantOf(instance.Tenant, named)
}

func (s *imageStore) grantOf(tenant string, named reference.Named) string {
	return fmt.Sprintf("%s:%.60s-%s", s.grantRepository(), notInTag.ReplaceAllString(named.String(), "_"), hashOf(tenant, named.String()))
}

// markOf returns the tag of a name's mark; empty unless it is a name with a digest.
func markOf(name string) string {
	named, _ := reference.ParseDockerRef(name)
	if _, byDigest := named.(reference.Digested); !byDigest {
		return ""
	}
	return hashOf(named.String())
}

// hasMark reports whether any cluster on the engine has a mark whose tag matches a pattern.
func (s *imageStore) hasMark(ctx context.Context, pattern string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	found, err := s.engine().ImageList(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("reference", markRepository("*")+":"+pattern))})
	return len(found) > 0, classify("list the engine's private images", err)
}

// shared says whether every tenant may use an image: it has a name from an anonymous pull or from
// an operator. The engine also resolves ids, their prefixes and digests, so the text of a reference
// decides nothing. An image without a name is private, because ours have none while the engine
// imports or commits them, or once they are only the parent of another.
func (s *imageStore) shared(ctx context.Context, found image.InspectResponse) (bool, error) {
	if tenantsBuild(found) {
		return false, nil
	}
	names := foreignNames(found.RepoTags, found.RepoDigests)
	if slices.ContainsFunc(names, isTag) {
		return true, nil
	}
	for _, name := range names {
		if marked, err := s.hasMark(ctx, markOf(name)); err != nil || !marked {
			return err == nil, err
		}
	}
	return false, nil
}

func isTag(name string) bool { return markOf(name) == "" }

// foreignNames selects the names of an image that ciao has not given it.
func foreignNames(tags, digests []string) []string {
	return slices.DeleteFunc(slices.Concat(tags, digests), func(name string) bool {
		_, err := reference.ParseNormalizedNamed(name) // refuses <none>:<none>
		// The engine lists the bare digest of an incomplete image among its names.
		return err != nil || reserved(name) || strings.HasPrefix(name, "sha256:")
	})
}

// sharedImage looks up an image that every tenant may use.
func (s *imageStore) sharedImage(ctx context.Context, name string) (found image.InspectResponse, usable bool, err error) {
	if found, usable, err = s.findImage(ctx, name); usable {
		usable, err = s.shared(ctx, found)
	}
	return found, usable && !reserved(name), err
}

// pullPrivately asks the registry whether the login, which may be nil, gives access to an image. It
// then pulls the image by digest, which moves no tag that others use. It grants the image under its
// reference and under its digest, by which a pin finds it after the tag has moved.
func (s *imageStore) pullPrivately(named reference.Named, tenant string, login *cluster.Credentials, tell func(string)) error {
	ctx, cancel := context.WithTimeout(s.life, pullSilence)
	defer cancel()
	resolved, err := s.resolve(ctx, named, encodeLogin(login))
	if err != nil {
		return err
	}
	exact, err := reference.WithDigest(reference.TrimNamed(named), resolved.Descriptor.Digest)
	if err != nil {
		return fmt.Errorf("%w: the registry named no valid digest: %v", cluster.ErrInvalid, err)
	}
	name := exact.String()
	if err := s.mark(s.life, name); err != nil {
		return err
	}
	// Another pull of the image may remove its name before this one has granted it.
	for range 8 {
		if err := s.pullNow(name, encodeLogin(login), tell); err != nil {
			return err
		}
		if err = s.tag(s.life, name, s.grantOf(tenant, exact)); err == nil {
			err = s.tag(s.life, name, s.grantOf(tenant, named))
		}
		if err == nil {
			return s.dropMarkedName(s.life, name)
		} else if !cerrdefs.IsNotFound(err) {
			return classify("name the pulled image", err)
		}
	}
	return fmt.Errorf("%w: the image was removed after the pull", cluster.ErrUnavailable)
}

// mark marks a name before its image is pulled, unless all tenants have that image already.
func (s *imageStore) mark(ctx context.Context, name string) error {
	if _, shared, err := s.sharedImage(ctx, name); shared || err != nil {
		return err
	}
	mark := markRepository(s.config.Cluster) + ":" + markOf(name)
	if _, marked, err := s.findImage(ctx, mark); marked || err != nil {
		return err
	}
	return s.createEmpty(ctx, mark)
}

func (s *imageStore) createEmpty(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	const emptyTar = 1024 // bytes, all zero
	return s.importTar(ctx, bytes.NewReader(make([]byte, emptyTar)), name)
}

// dropMarkedName removes a marked name from a private image, which then stays private even if
// `docker image prune --all` removes the mark.
func (s *imageStore) dropMarkedName(ctx context.Context, name string) error {
	if found, shared, err := s.sharedImage(ctx, name); shared || err != nil || tenantsBuild(found) {
		return err
	}
	return s.removeImage(ctx, name)
}

func (s *imageStore) tag(ctx context.Context, name, as string) error {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	return s.engine().ImageTag(ctx, name, as)
}

// dropPrivate removes the cluster's private images, and then its marks. While another node of the
// cluster has containers on the engine, it leaves them to that node.
func (s *imageStore) dropPrivate(ctx context.Context) error {
	const doing = "remove the cluster's private images"
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	inCluster := filters.NewArgs(filters.Arg("label", LabelCluster+"="+s.config.Cluster))
	others, err := s.engine().ContainerList(ctx, container.ListOptions{All: true, Filters: inCluster})
	if err != nil || len(others) > 0 {
		return classify(doing, err)
	}
	all, err := s.engine().ImageList(ctx, image.ListOptions{})
	if err != nil {
		return classify(doing, err)
	}
	var marked, grants, marks []string
	prefix := markRepository(s.config.Cluster) + ":"
	for _, one := range all {
		notGrant := func(tag string) bool { return !strings.HasPrefix(tag, s.grantRepository()+":") }
		grants = append(grants, slices.DeleteFunc(slices.Clone(one.RepoTags), notGrant)...)
		marks = append(marks, slices.DeleteFunc(slices.Clone(one.RepoTags), func(tag string) bool { return !strings.HasPrefix(tag, prefix) })...)
	}
	for _, one := range all {
		names := foreignNames(one.RepoTags, one.RepoDigests)
		if !slices.ContainsFunc(names, isTag) { // what an interrupted pull left
			marked = append(marked, slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(marks, prefix+markOf(name)) })...)
		}
	}
	for _, name := range slices.Concat(marked, grants, marks) {
		if err := s.removeImage(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
