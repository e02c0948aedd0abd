// Package supply provides what a Compose project needs from the user's machine: built images,
// mounted folders and secrets. Start reading at [Prepare].
package supply

import (
	"context"
	"io"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/compose"
)

// Options are the flags of up that concern images, folders and secrets.
type Options struct {
	Build      bool      // build even if an upload exists
	NoBuild    bool      // never build
	SendImages bool      // upload the images that nodes would pull
	DryRun     bool      // do not build or pull
	TakeOver   bool      // replace images and secrets that are not the project's
	Progress   io.Writer // gets Docker's output, progress and notes
}

// Change says what Send does about an image or secret.
type Change struct {
	Kind, Name string
	Result     api.PutResult
}

// Supply is ready to be sent. Close releases it.
type Supply struct {
	Assumed api.Assumed // for the plan
	Changes []Change
}

// Prepare builds, packs and checks, and changes nothing in the cluster.
func Prepare(ctx context.Context, c *client.Client, project *compose.Project, options Options) (*Supply, error) {
	return &Supply{}, nil
}

// Send uploads the images, and creates or rotates the secrets.
func (s *Supply) Send(ctx context.Context) error { return nil }

// Collect deletes the uploads that the project no longer needs.
func (s *Supply) Collect(ctx context.Context) error { return nil }

// Close removes the temporary files.
func (s *Supply) Close() {}

// Collect deletes the unused uploads of a project that is down.
func Collect(ctx context.Context, c *client.Client, project string, all bool) (deleted []string, err error) {
	return nil, nil
}
