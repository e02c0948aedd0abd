package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
	"github.com/ciaocloud/ciao/internal/sorting"
)

func (s *Server) registerControllers(to audiences) {
	const tag = "controllers"
	cases := s.config.Members
	handle(s, to.operators, operation("list-controllers", http.MethodGet, "/controllers", "List the controllers (operator)", tag), s.listControllers)
	handle(s, to.operators, operation("get-controller", http.MethodGet, "/controllers/{ref}",
		"Show a controller, by the id or name of its node (operator)", tag),
		func(ctx context.Context, in *struct{ Named }) (api.Controller, error) { return cases.Show(ctx, in.Ref) })
	promote := action("promote-nodes", "/controllers", "Begin to make nodes controllers, or continue their promotion (operator)", tag)
	promote.Description = "The nodes receive the key of the cluster's CA, and a copy of the store."
	promote.Errors = []int{http.StatusConflict}
	handle(s, to.operators, promote, s.promoteNodes)
	demote := operation("demote-controller", http.MethodDelete, "/controllers/{ref}", "Begin to make a controller a plain node (operator)", tag)
	demote.Errors = []int{http.StatusConflict}
	handleEmpty(s, to.operators, demote, func(ctx context.Context, in *struct{ Named }) error { return cases.Demote(ctx, in.Ref) })
}

func (s *Server) listControllers(ctx context.Context, in *struct{ Page }) (api.List[api.Controller], error) {
	found, err := s.config.Members.List(ctx)
	key := func(c api.Controller) string { return cmp.Or(c.ID, c.Address) } // those of an external etcd have no ids
	sorting.Sort(found, func(a, b api.Controller) int { return strings.Compare(key(a), key(b)) })
	found, next := usecase.Paged(found, usecase.Page(in.Page), key)
	return api.List[api.Controller]{Items: list(found), Next: next}, err
}

// promoteNodes records the promoted nodes in the audit log, because each may fetch the CA's key.
func (s *Server) promoteNodes(ctx context.Context, in *struct{ Body api.Promote }) (api.List[api.Controller], error) {
	promoted, err := s.config.Members.Promote(ctx, in.Body.Nodes)
	if about := callOf(ctx).subject; err == nil {
		about.names, about.found = each(promoted, func(c api.Controller) string { return cmp.Or(c.Name, c.ID) }), true
	}
	return api.List[api.Controller]{Items: list(promoted)}, err
}

// nameControllers sets api.ControllersHeader, unless the controller is alone.
func (s *Server) nameControllers(header http.Header) {
	if all := members.Addresses(s.config.Controller.View()); len(all) > 0 {
		header.Set(api.ControllersHeader, strings.Join(each(all, func(a cluster.ControllerAddresses) string { return a.API }), ","))
	}
}

func (s *Server) showReport(w http.ResponseWriter, r *http.Request, _ string) {
	writeJSON(w, s.config.Report(r.Context()))
}

// maxTaskBytes bounds an api.TaskProgress.
const maxTaskBytes = 64 << 10

// runTask is for the machine of a controller that is being promoted, reconfigured or demoted. The
// order may hold the CA's key, so only the fact that it was sent is logged and audited.
func (s *Server) runTask(w http.ResponseWriter, r *http.Request, node string) {
	answerMachine(s, w, r, func(ctx context.Context, progress api.TaskProgress) (api.TaskOrder, error) {
		order, err := s.config.Members.Task(ctx, node, progress)
		if c := callOf(ctx); order.Join != nil {
			s.logger.Info("sending the CA's key to a promoted node", "node", node, "remote", r.RemoteAddr)
			c.options, c.notable = "ca-key", true
		} else if len(order.Settings.Files) > 0 { // such as the web UI's private key
			c.options, c.notable = "settings", true
		}
		return order, err
	})
}

// answerMachine serves a machine that posts its progress, and gets an order that may hold secrets.
func answerMachine[P, O any](s *Server, w http.ResponseWriter, r *http.Request, answer func(context.Context, P) (O, error)) {
	progress, err := readProgress[P](w, r)
	var order O
	if err == nil {
		order, err = answer(r.Context(), progress)
	}
	if err != nil {
		s.refusals.Do(func() { s.logger.Info("node refused", "node", callOf(r.Context()).node, "why", err) })
		writeProblem(w, s.translate(r.Context(), err))
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	writeJSON(w, order)
}

// readProgress ignores unknown fields, which a newer launcher may send.
func readProgress[P any](w http.ResponseWriter, r *http.Request) (progress P, err error) {
	err = json.NewDecoder(http.MaxBytesReader(w, r.Body, maxTaskBytes)).Decode(&progress)
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return progress, fmt.Errorf("%w: the progress of a task may have at most %d KiB; shorten its problem", cluster.ErrTooLarge, maxTaskBytes>>10)
	}
	if err != nil {
		return progress, fmt.Errorf("%w: the body is not the progress of a task in JSON; check that the node runs the controller's version", cluster.ErrInvalid)
	}
	return progress, nil
}
