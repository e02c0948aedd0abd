package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/store"
)

// RecipeOf returns a workload as it is now, for a service or job of the tenant. If edited is not
// nil, that validated workload first takes the place of the tenant's own of the same name, or is
// created. Instances of the old one keep their recipe.
func (s Site) RecipeOf(tx store.Tx, tenant, ref string, edited *cluster.Workload) (cluster.Recipe, error) {
	if edited != nil {
		if edited.Name != ref {
			return cluster.Recipe{}, fmt.Errorf("%w: the recipe is named %q, and the workload %q; give both the same name", cluster.ErrInvalid, edited.Name, ref)
		}
		if err := putWorkload(tx, *edited); err != nil {
			return cluster.Recipe{}, err
		}
	}
	workload, err := Workloads.Find(tx, tenant, ref)
	if err != nil {
		return cluster.Recipe{}, err
	}
	t, err := s.Template(tx, tenant, workload)
	if err != nil {
		return cluster.Recipe{}, err
	}
	if _, err := t.permitted(tx); err != nil {
		return cluster.Recipe{}, err
	}
	return cluster.Recipe{
		Workload:     workload.ID,
		Name:         workload.Name,
		Spec:         workload.Spec,
		Image:        t.Instance.Image,
		Project:      workload.Project,
		VolumeImages: volumeImages(tx, workload),
	}, nil
}

// CheckRecipeOrigin refuses the next recipe of a project's service or job if another project has
// replaced its workload since the old one.
func CheckRecipeOrigin(old, next cluster.Recipe, project string) error {
	if next.Workload != old.Workload || next.Project == old.Project || next.Project == project || len(Differences(old.Spec, next.Spec)) == 0 {
		return nil
	}
	return Conflictf("workload %s was replaced by a service or job %s; apply a manifest with your own workload, or use --take-over to run that one",
		next.Name, ofProject(next.Project))
}

func ofProject(name string) string {
	if name == "" {
		return "without a project"
	}
	return "of project " + name
}

func putWorkload(tx store.Tx, edited cluster.Workload) error {
	old, err := Workloads.Find(tx, edited.Tenant, edited.Name)
	switch {
	case errors.Is(err, cluster.ErrNotFound), err == nil && old.Tenant != edited.Tenant:
		return Workloads.Add(tx, edited)
	case err != nil || len(Differences(old.Spec, edited.Spec)) == 0:
		return err
	}
	old.Spec, old.Project = edited.Spec, edited.Project
	return Workloads.Update(tx, old)
}

// TemplateOf describes one instance of a recipe. It starts from the recipe's images, whatever has
// their names by now.
func (s Site) TemplateOf(r store.Reader, tenant string, recipe cluster.Recipe) (Template, error) {
	workload := workloadOf(r, recipe)
	if recipe.Workload == "" { // it was never stored
		workload.Tenant = tenant
	}
	workload.Spec.Volumes = slices.Clone(recipe.Spec.Volumes)
	for k, v := range recipe.Spec.Volumes {
		if image, pinned := recipe.VolumeImages[v.Image]; pinned && v.Ephemeral {
			workload.Spec.Volumes[k].Image = image.ID
		}
	}
	t, err := s.template(r, tenant, workload, recipe.Image, nil)
	t.Instance.Spec = recipe.Spec
	return t, err
}

// WithNewestImages returns a recipe with the uploaded images that have its image names now.
func WithNewestImages(r store.Reader, recipe cluster.Recipe) (_ cluster.Recipe, err error) {
	workload := workloadOf(r, recipe)
	recipe.VolumeImages = volumeImages(r, workload)
	recipe.Image, err = resolveImage(r, workload)
	return recipe, err
}

func workloadOf(r store.Reader, recipe cluster.Recipe) cluster.Workload {
	workload, _ := Workloads.Get(r, recipe.Workload) // its owner decides which images are meant
	workload.ID, workload.Name, workload.Spec = recipe.Workload, recipe.Name, recipe.Spec
	return workload
}

// volumeImages returns the images that the ephemeral volumes copy. Those of other volumes are not
// part of a recipe, because such a volume is filled only once.
func volumeImages(r store.Reader, workload cluster.Workload) (images map[string]cluster.ImageContent) {
	for _, v := range workload.Spec.Volumes {
		if v.Image == "" || !v.Ephemeral {
			continue
		}
		if image, err := findVolumeImage(r, workload.Tenant, v.Image); err == nil && image.State == cluster.ImageActive {
			if images == nil {
				images = map[string]cluster.ImageContent{}
			}
			images[v.Image] = image.Content()
		}
	}
	return images
}

// ImageIDs lists the uploaded images that a recipe needs.
func ImageIDs(recipe cluster.Recipe) (ids []string) {
	if recipe.Image != nil {
		ids = known(recipe.Image.ID)
	}
	for _, image := range recipe.VolumeImages {
		ids = append(ids, image.ID)
	}
	return ids
}

// VolumeDigests returns the digests of a recipe's volume images, by name; nil if it has none.
func VolumeDigests(recipe cluster.Recipe) map[string]string {
	if len(recipe.VolumeImages) == 0 {
		return nil
	}
	digests := map[string]string{}
	for name, image := range recipe.VolumeImages {
		digests[name] = image.Digest
	}
	return digests
}

// CopiesOtherContent reports whether one of a recipe's volume images has another digest. Earlier
// releases recorded no digests, and a missing one is no difference.
func CopiesOtherContent(recipe cluster.Recipe, digests map[string]string) bool {
	for name, digest := range digests {
		if image, pinned := recipe.VolumeImages[name]; pinned && image.Digest != digest {
			return true
		}
	}
	return false
}

// Differences lists the top-level JSON keys in which two structs differ, in alphabetical order.
func Differences[T any](a, b T) []string {
	keys := differences(reflect.ValueOf(&a).Elem(), reflect.ValueOf(&b).Elem())
	slices.Sort(keys)
	return keys
}

func differences(a, b reflect.Value) (keys []string) {
	for k := range a.NumField() {
		x, y := a.Field(k), b.Field(k)
		if alikeAtAGlance(x, y) {
			continue
		}
		field := a.Type().Field(k)
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case field.Anonymous && key == "":
			keys = append(keys, differences(x, y)...)
		case field.IsExported() && key != "-" && !storedAlike(x, y):
			keys = append(keys, cmp.Or(key, field.Name))
		}
	}
	return keys
}

// alikeAtAGlance finds most equal values without allocating. An empty list is stored like none.
func alikeAtAGlance(x, y reflect.Value) bool {
	switch x.Kind() {
	case reflect.Slice, reflect.Map:
		return x.Len() == y.Len() && (x.Len() == 0 || x.UnsafePointer() == y.UnsafePointer())
	case reflect.Struct:
		for k := range x.NumField() {
			if !alikeAtAGlance(x.Field(k), y.Field(k)) {
				return false
			}
		}
		return true
	}
	return x.Equal(y)
}

// storedAlike reports whether two values are the same once they have been stored.
func storedAlike(x, y reflect.Value) bool {
	if x.Kind() == reflect.String {
		return x.Equal(y)
	}
	if reflect.DeepEqual(x.Addr().Interface(), y.Addr().Interface()) {
		return true
	}
	one, _ := json.Marshal(x.Interface())
	other, _ := json.Marshal(y.Interface())
	return bytes.Equal(one, other)
}
