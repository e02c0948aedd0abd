package project

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/deploy/compose/supply"
)

// Bounds of the questions about tags. A node that does not answer must not hold up a deployment.
const (
	tagTimeout   = 5 * time.Second
	tagQuestions = 8 // at once
)

// askForTags begins to ask the nodes which images they have under the services' tags. The result
// waits for the answers, and returns them by service name.
func (u *upRun) askForTags(ctx context.Context) func() map[string]api.ImageTag {
	type question struct{ node, image, digest string }
	answers, asked := map[question]*api.ImageTag{}, map[string]question{}
	var running sync.WaitGroup
	turns := make(chan struct{}, tagQuestions)
	for _, s := range where(u.before.Services, u.updates) {
		members := where(u.before.Instances[s.Name], func(i api.Instance) bool {
			return i.ImageDigest != "" && i.Revision == s.Revision && i.State != cluster.Missing
		})
		if len(members) == 0 || u.NoRecreate || u.Supply.Rollback != nil {
			continue
		}
		q := question{members[0].Node, s.Image, members[0].ImageDigest}
		if asked[s.Name] = q; answers[q] == nil {
			answer := new(api.ImageTag)
			answers[q] = answer
			running.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, tagTimeout)
				defer cancel()
				turns <- struct{}{}
				*answer, _ = u.client.ImageTag(ctx, members[0].ID) // an older cluster cannot tell
				<-turns
			})
		}
	}
	return func() map[string]api.ImageTag {
		running.Wait()
		tags := map[string]api.ImageTag{}
		for name, q := range asked {
			tags[name] = *answers[q]
		}
		return tags
	}
}

// followTags recreates the services whose tag the user has moved on their node, as with docker
// build on singlevm. Any tenant's pull can move the tag of a registry's image, so that counts only
// if the user's own Docker has the same image.
func (u *upRun) followTags(ctx context.Context, supplies *supply.Supply, tags map[string]api.ImageTag) {
	for _, s := range where(u.before.Services, u.updates) {
		tag := tags[s.Name]
		switch {
		case !tag.Moved.Fixed(), u.specOf(u.entryOf(s.Name)).Image != s.Image, !supplies.NodesPull(s.Image):
		case slices.Contains(slices.Concat(u.rerooted, u.renewed, u.pulled), s.Name):
		case tag.Moved.Digest == "" || supplies.HasImage(ctx, s.Image, tag.Moved.ID):
			u.rerooted = append(u.rerooted, s.Name)
		case tag.Moved.Built > tag.Running.Built:
			u.before.note("%s keeps its image, although its node has a newer %s; `ciao compose up --force-recreate %[1]s` deploys that", composeName(s), s.Image)
		}
	}
}
