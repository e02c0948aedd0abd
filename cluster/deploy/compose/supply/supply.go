// Package supply provides what a Compose project needs from the user's machine: built images,
// mounted folders and secrets. Start reading at [Prepare].
package supply

import (
	"context"
	"fmt"
	"io"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
	"github.com/ciaocloud/ciao/cluster/internal/foldersync"
	"github.com/ciaocloud/ciao/cluster/internal/imageupload"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Options are the flags of up that concern images, folders and secrets.
type Options struct {
	Build      bool // build even if an upload exists
	NoBuild    bool // never build
	SendImages bool // upload the images that nodes would pull
	Pull       bool // pull the images to upload even if Docker has them
	NoPull     bool // build an image that Docker lacks without asking its registry
	DryRun     bool // do not build or pull
	TakeOver   bool // replace images and secrets that are not the project's

	// Rollback is the version to which it returns, if any. Its uploads get their names back.
	Rollback *api.SourceVersion

	Progress io.Writer         // gets Docker's output, a line for each long step, and notes; may be nil
	Meter    imageupload.Meter // may be nil
}

// Change describes what Send does to an image or secret.
type Change struct {
	Kind, Name string
	Result     api.PutResult
}

// Supply holds the prepared uploads and secrets. Close releases it.
type Supply struct {
	Assumed api.Assumed // for the plan
	Changes []Change

	c       *client.Client
	machine machine.Machine
	project *compose.Project
	name    string // of the project
	options Options
	docker  *docker // nil until it is needed

	architectures []cluster.Architecture // of the nodes; nil until they are needed

	// what the cluster has, by name
	images  map[string]api.Image // the tenant's own
	public  map[string]bool      // images
	volumes map[string]api.Volume
	secrets map[string]api.Secret

	wanted  map[string]bool                 // names of the uploads that the project needs
	hashes  map[string]string               // to record, by volume
	fills   map[string][]foldersync.Version // the files that new volumes start with
	uploads []*content                      // that differ from the cluster's
	tags    map[string]tagState             // by upload
}

// Prepare builds, packs and checks, and changes nothing in the cluster. The client acts for one
// tenant. Prepare edits the project's manifest: it points workloads to the uploads of sent images,
// adds the architectures that they require, and makes volumes large enough for their folders.
func Prepare(ctx context.Context, c *client.Client, project *compose.Project, options Options) (*Supply, error) {
	s := newSupply(c, project, options)
	// Builds come last, so that no cheaper refusal has to wait for them.
	for _, step := range []func(context.Context) error{s.survey, s.preparePlatforms, s.check, s.prepareSecrets, s.prepareFolders, s.preparePulls, s.prepareBuilds, s.prepareCollection} {
		if err := step(ctx); err != nil {
			s.Close()
			return nil, fmt.Errorf("nothing was changed: %w", err)
		}
	}
	return s, nil
}

func newSupply(c *client.Client, project *compose.Project, options Options) *Supply {
	if options.Progress == nil {
		options.Progress = io.Discard
	}
	if options.Meter == nil {
		options.Meter = noMeter{}
	}
	options.NoBuild = options.NoBuild || machine.IsUpload(project.Machine)
	return &Supply{
		c:       c,
		machine: project.Machine,
		project: project,
		name:    project.Files.Name,
		options: options,
		wanted:  map[string]bool{},
		hashes:  map[string]string{},
		tags:    map[string]tagState{},
		fills:   map[string][]foldersync.Version{},
	}
}

// survey reads the tenant's existing resources.
func (s *Supply) survey(ctx context.Context) (err error) {
	if err := s.listImages(ctx); err != nil {
		return err
	}
	p := s.project
	if len(p.Folders)+len(p.Externals) > 0 {
		if s.volumes, err = byName(ctx, s.c.Volumes, func(v api.Volume) string { return v.Name }); err != nil {
			return err
		}
	}
	if len(p.Secrets)+len(p.Externals) > 0 {
		s.secrets, err = byName(ctx, s.c.Secrets, func(s api.Secret) string { return s.Name })
	}
	return err
}

func (s *Supply) listImages(ctx context.Context) error {
	all, err := s.c.Images(ctx)
	s.images, s.public = map[string]api.Image{}, map[string]bool{}
	for _, image := range all {
		if image.Tenant == "" {
			s.public[image.Name] = true
		} else {
			s.images[image.Name] = image
		}
	}
	return err
}

func byName[T any](ctx context.Context, list func(context.Context) ([]T, error), name func(T) string) (map[string]T, error) {
	all, err := list(ctx)
	named := make(map[string]T, len(all))
	for _, item := range all {
		named[name(item)] = item
	}
	return named, err
}

// check reports every missing external resource, and every resource that would replace one of
// another owner.
func (s *Supply) check(context.Context) error {
	var problems config.Errors
	add := func(place string, err error) {
		if err != nil {
			problems = append(problems, config.At(place, err))
		}
	}
	for _, e := range s.project.Externals {
		add(e.Place, s.checkExternal(e))
	}
	for _, secret := range s.project.Secrets {
		switch old, exists := s.secrets[secret.Name]; {
		case exists && (s.options.Rollback == nil || old.Project != ""):
			add(secret.Place, s.checkOwner("secret", secret.Name, old.Project))
		case exists, !secret.Withheld:
		case s.options.Rollback != nil:
			add(secret.Place, fmt.Errorf("%w: secret %s no longer exists; create it again with `ciao create secret %[2]s --file FILE`", cluster.ErrNotFound, secret.Name))
		default:
			add(secret.Place, fmt.Errorf("%w: secret %s does not exist, and its value is not stored; write it in place of %s",
				cluster.ErrNotFound, secret.Name, cluster.Withheld))
		}
	}
	for _, f := range s.project.Folders {
		if !s.filled(f) {
			add(f.Place, s.checkImageOwner(f.Image))
		}
	}
	for _, b := range s.builds() {
		add(b.Place, s.checkBuild(b))
	}
	if len(problems) > 0 {
		return problems
	}
	return nil
}

func (s *Supply) checkExternal(e compose.External) error {
	_, exists := s.secrets[e.Name]
	arguments := "--file FILE"
	if e.Kind == "volume" {
		_, exists = s.volumes[e.Name]
		arguments = "--size 1GiB"
	}
	if exists {
		return nil
	}
	return fmt.Errorf("%w: the external %s %s does not exist; create it with `ciao create %[2]s %[3]s %s`", cluster.ErrNotFound, e.Kind, e.Name, arguments)
}

func (s *Supply) checkImageOwner(name string) error {
	if old, exists := s.images[name]; exists {
		return s.checkOwner("image", name, old.Project)
	}
	return nil
}

func (s *Supply) checkOwner(kind, name, owner string) error {
	if owner == s.name || s.options.TakeOver {
		return nil
	}
	whose := "belongs to project " + owner
	if owner == "" {
		whose = "exists and belongs to no project"
	}
	return fmt.Errorf("%w: %s %s %s; choose another project name with -p, or use --take-over to replace it", cluster.ErrConflict, kind, name, whose)
}

// Send uploads the images, and creates or rotates the secrets. After an interruption, the next
// Prepare and Send continue.
func (s *Supply) Send(ctx context.Context) error {
	if _, err := deleteUnused(ctx, s.c, s.Assumed.Collect); err != nil {
		return err
	}
	for _, c := range s.uploads {
		if err := s.stage(ctx, c); err != nil {
			return config.At(c.place, err)
		}
	}
	// Only the uploads are slow, so the remaining changes happen almost at once.
	for _, c := range s.uploads {
		if err := s.activate(ctx, c); err != nil {
			return config.At(c.place, err)
		}
	}
	s.rememberTags()
	return s.sendSecrets(ctx)
}

// Close removes the temporary files.
func (s *Supply) Close() {
	if s == nil {
		return
	}
	for _, c := range s.uploads {
		c.close()
	}
}

func (s *Supply) say(format string, args ...any) {
	s.options.Meter.Clear()
	fmt.Fprintln(s.options.Progress, terminal.Printable(fmt.Sprintf(format, args...)))
}

type noMeter struct{}

func (noMeter) Show(string, int64, int64) {}
func (noMeter) Clear()                    {}
