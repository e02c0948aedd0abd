package container

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// labelPin holds the cluster.ImagePin of a container and of its kept image, as JSON. It is null for
// an upload. Containers of releases before 0.6 lack it.
const labelPin = "ciao.pin"

// pinOf identifies an image that was found under a name.
func (s *imageStore) pinOf(name string, found image.InspectResponse) cluster.ImagePin {
	if !described(found) {
		return cluster.ImagePin{}
	}
	c := found.Config
	settings := fmt.Sprintf("%q", []any{c.Env, c.Entrypoint, c.Cmd, c.User, c.WorkingDir})
	pin := cluster.ImagePin{ID: found.ID, Content: fmt.Sprintf("%s:%.32s", found.Architecture, hashOf(append([]string{settings}, found.RootFS.Layers...)...))}
	if built := instant(found.Created); !built.IsZero() {
		pin.Built = built.UnixMilli()
	}
	// A private image loses its name in the engine, but not in the list of pulled images.
	pulled, _ := s.pulled.get(found.ID)
	named, err := reference.ParseDockerRef(name)
	for _, other := range slices.Concat(found.RepoDigests, pulled.Names) {
		other, _ := reference.ParseDockerRef(other)
		if exact, ok := other.(reference.Digested); ok && err == nil && (other.Name() == named.Name() || reserved(name)) && !reserved(other.String()) {
			pin.Digest = exact.Digest().String()
		}
	}
	if !pin.Valid() {
		return cluster.ImagePin{}
	}
	return pin
}

// matches reports whether an image is the pinned one, or one that the pin accepts in its place.
func (s *imageStore) matches(instance driver.Instance, found image.InspectResponse) bool {
	wanted, has := instance.Pin, s.pinOf(instance.Spec.Image, found)
	if wanted.Open && has.Built > wanted.Built {
		return true
	}
	wanted.Open = false
	return !wanted.Differs(has)
}

// byDigest returns the instance with a reference to its pinned image in the registry.
func byDigest(instance driver.Instance) (_ driver.Instance, ok bool) {
	named, err := reference.ParseDockerRef(instance.Spec.Image)
	if err != nil || instance.Pin.Digest == "" {
		return instance, false
	}
	instance.Spec.Image, instance.Pin = named.Name()+"@"+instance.Pin.Digest, cluster.ImagePin{}
	return instance, true
}

// findPinned looks for a pinned image whose tag has moved.
func (s *imageStore) findPinned(ctx context.Context, instance driver.Instance) (name string, found image.InspectResponse, usable bool, err error) {
	if exact, ok := byDigest(instance); ok {
		if name, found, usable, err = s.namedImage(ctx, exact); usable || err != nil {
			return name, found, usable, err
		}
	}
	found, exists, err := s.findImage(ctx, instance.Pin.ID)
	if !exists {
		return "", found, false, err
	}
	// A pin may come from a tenant, so it proves nothing. A container of that tenant does, and so
	// does the receipt that one has left.
	if usable, err = s.shared(ctx, found); !usable && err == nil {
		_, usable, err = s.findImage(ctx, s.receipt(instance.Tenant, found.ID))
	}
	if !usable && err == nil {
		usable, err = s.isRunBy(ctx, instance.Tenant, found.ID)
	}
	return found.ID, found, usable, err
}

// ResolveTag implements driver.TagResolver.
func (d *Driver) ResolveTag(ctx context.Context, instance driver.Instance) (cluster.ImagePin, error) {
	_, found, usable, err := d.images.namedImage(ctx, instance)
	if !usable || err != nil {
		return cluster.ImagePin{}, err
	}
	found, err = d.images.configs.complete(ctx, found)
	return d.images.pinOf(instance.Spec.Image, found), classify("look up the image", err)
}

// isRunBy reports whether a tenant has a container that was made from an image of a registry.
func (s *imageStore) isRunBy(ctx context.Context, tenant, id string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	own := filters.NewArgs(filters.Arg("label", LabelCluster+"="+s.config.Cluster), filters.Arg("label", LabelTenant+"="+tenant))
	all, err := s.engine().ContainerList(ctx, container.ListOptions{All: true, Filters: own})
	made := func(c container.Summary) bool {
		return c.ImageID == id && c.Labels[LabelUploaded] == "" && !strings.HasPrefix(c.Image, "ciao-kept/")
	}
	return slices.ContainsFunc(all, made), classify("list the engine's containers", err)
}

// absentFor is how long a registry is not asked again for a digest that it lacks.
const absentFor = time.Minute

type absence struct {
	since time.Time
	err   error
}

// fetchPinned pulls a pinned image by its digest.
func (s *imageStore) fetchPinned(ctx context.Context, instance driver.Instance, progress func(step, message string)) error {
	exact, ok := byDigest(instance)
	if !ok {
		return errors.New("the image is not on this node, and has no registry to pull from")
	}
	s.absent.Range(func(key, value any) bool {
		if time.Since(value.(absence).since) > absentFor {
			s.absent.Delete(key)
		}
		return true
	})
	if known, absent := s.absent.Load(s.grant(exact)); absent {
		return known.(absence).err
	}
	err := s.fetch(ctx, exact, progress)
	if errors.Is(err, cluster.ErrNotFound) && cluster.CauseOf(err) != cluster.CauseLogin {
		s.absent.Store(s.grant(exact), absence{time.Now(), err})
	}
	return err
}

// pinnedImage is baseImage for an instance with a pin. It asks no registry if the engine has the
// image.
func (s *imageStore) pinnedImage(ctx context.Context, instance driver.Instance, progress func(step, message string)) (name string, found image.InspectResponse, err error) {
	name, found, usable, err := s.usableImage(ctx, instance)
	if err != nil || usable && s.matches(instance, found) {
		return name, found, err
	}
	missing := s.fetchPinned(ctx, instance, progress)
	if ctx.Err() != nil || missing != nil && engineFailed(missing) {
		return "", found, classify("pull", cmp.Or(missing, ctx.Err()))
	}
	// The tag may still have the same content. A registry that is down is not asked twice.
	if missing != nil && !usable {
		if err = missing; !errors.Is(missing, cluster.ErrUnavailable) {
			err = s.fetch(ctx, instance, progress)
		}
	}
	if err == nil {
		name, found, usable, err = s.usableImage(ctx, instance)
	}
	switch {
	case err == nil && usable && (s.matches(instance, found) || !instance.PinRequired):
		return name, found, nil
	case instance.PinRequired:
		err = fmt.Errorf("%w: waiting for the deployed version %.19s, because another may not suit its data: %v", cluster.ErrNotFound, instance.Pin.Version(), cmp.Or(missing, err))
		return "", found, cluster.WithCause(err, cluster.CauseImage)
	}
	return "", found, cmp.Or(err, errLostAfterPull)
}

// pinLabel returns the value of labelPin.
func pinLabel(pin cluster.ImagePin) string {
	if !pin.Fixed() {
		return "null"
	}
	label, _ := json.Marshal(pin) // it holds only strings and numbers
	return string(label)
}

// pinIn reads labelPin, and reports whether there is one.
func pinIn(labels map[string]string) (pin cluster.ImagePin, labelled bool) {
	if json.Unmarshal([]byte(labels[labelPin]), &pin) != nil {
		return cluster.ImagePin{}, false
	}
	if !pin.Valid() {
		pin = cluster.ImagePin{}
	}
	return pin, true
}

// pinOfContainer identifies the image of a container. For one of an earlier release, it asks the
// engine once.
func (d *Driver) pinOfContainer(ctx context.Context, found container.InspectResponse) cluster.ImagePin {
	labels := found.Config.Labels
	if pin, labelled := pinIn(labels); labelled || labels[LabelUploaded] != "" {
		return pin
	}
	key := found.Image + " " + found.Config.Image
	if known, asked := d.images.unlabelled.Load(key); asked {
		return known.(cluster.ImagePin)
	}
	base, err := d.images.describeImage(ctx, found.Image)
	if err != nil {
		return cluster.ImagePin{}
	}
	pin := d.images.pinOf(found.Config.Image, base)
	if found.Config.Image == d.keptImage(labels[LabelInstance]) {
		pin = d.images.pinOfKept(ctx, base)
	}
	d.images.unlabelled.Store(key, pin)
	return pin
}

// pinOfKept identifies the image that a kept image was built on. For one of an earlier release,
// that works only while the image has its name.
func (s *imageStore) pinOfKept(ctx context.Context, kept image.InspectResponse) cluster.ImagePin {
	if pin, labelled := pinIn(kept.Config.Labels); labelled || kept.Config.Labels[LabelUploaded] != "" {
		return pin
	}
	name := parseRecord(kept.Config.Labels[labelKept]).Image
	base, shared, _ := s.sharedImage(ctx, name)
	if layers := base.RootFS.Layers; !shared || len(layers) > len(kept.RootFS.Layers) || !slices.Equal(layers, kept.RootFS.Layers[:len(layers)]) {
		return cluster.ImagePin{}
	}
	return s.pinOf(name, base)
}
