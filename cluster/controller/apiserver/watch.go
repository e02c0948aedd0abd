package apiserver

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/sse"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

// keepAlive is the interval of heartbeats, by which a reader tells an idle stream from a lost
// connection.
const keepAlive = 10 * time.Second

type watch struct {
	ForTenant
	Type []changeType `query:"type" doc:"only these types of changes; by default, all that the caller may see except audit, route, ingress and controller"`
}

type changeType usecase.ChangeKind

// Schema implements huma.SchemaProvider.
func (changeType) Schema(huma.Registry) *huma.Schema {
	kinds := each(usecase.ChangeKinds(), func(kind usecase.ChangeKind) any { return string(kind) })
	return &huma.Schema{Type: huma.TypeString, Enum: kinds}
}

// watchedBy has the kinds of changes that not every viewer may see, each with the operation that
// lists the same resources.
var watchedBy = map[usecase.ChangeKind]string{
	"user":    "list-users",
	"api-key": "list-api-keys",
	"audit":   "list-audit",
}

func (s *Server) registerWatch(to audiences) {
	// the kinds whose routes are not those of serveReads
	watchAs(s, api.ChangeImage, imageOf)
	watchAs(s, api.ChangeExternalIP, externalIPOf)
	watchAs(s, api.ChangeTenant, tenantOf)
	watchAs(s, api.ChangePool, wholePool)
	watchAs(s, api.ChangeToken, tokenOf)
	op := operation("watch", http.MethodGet, "/watch", "Follow changes; begins with a resync, after which a list is current", "watch")
	sse.Register(to.tenants, op, map[string]any{"change": api.Change{}, "alive": api.Alive{}}, s.watch)
}

func (s *Server) watch(ctx context.Context, in *watch, send sse.Sender) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	kinds := each(in.Type, func(t changeType) usecase.ChangeKind { return usecase.ChangeKind(t) })
	changes := s.config.Controller.Watch(ctx, scopeOf(ctx), kinds...)
	alive := time.NewTicker(keepAlive)
	defer alive.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-alive.C:
			err = send.Data(api.Alive{})
		case change, open := <-changes:
			if !open {
				return
			}
			if list, guarded := watchedBy[change.Kind]; guarded && !callerOf(ctx).May(list, scopeOf(ctx)) {
				continue
			}
			err = send.Data(s.changeOf(ctx, change))
		}
		if err != nil { // the reader is gone or too slow: it comes back and lists again
			return
		}
	}
}

func (s *Server) changeOf(ctx context.Context, change usecase.Change) api.Change {
	out := api.Change{Type: string(change.Kind), ID: change.ID, Deleted: change.Deleted}
	if change.Event != nil {
		out.Event = new(redactFor(ctx, *change.Event).(api.Event))
	}
	if change.Instance != nil {
		out.Instance = new(redactFor(ctx, s.instanceOf(*change.Instance)).(api.Instance))
	}
	if change.Node != nil {
		node := s.nodeOf(*change.Node)
		out.Node = &node
	}
	if change.CNCI != nil {
		cnci := cnciOf(*change.CNCI)
		out.CNCI = &cnci
	}
	out.Progress = progressOf(change.Progress)
	if show := s.shows[change.Kind]; show != nil && change.Object != nil {
		if text, err := json.Marshal(redactFor(ctx, show(change.Object))); err == nil { // API types always encode
			out.Object = (*json.RawMessage)(&text)
		}
	}
	return out
}
