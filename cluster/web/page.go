package web

import (
	"bytes"
	"cmp"
	"errors"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// page is what a draw function returns. Templates see its exported names.
type page struct {
	template string // file in templates/web that defines "content"
	Title    string
	Section  string   // the navigation's current entry; the default follows from the path
	Crumbs   []link   // the pages above this one
	Command  string   // the ciao command that does the same
	Assets   []string // style sheets and scripts that only this page needs
	Data     any

	watch   []string      // types of changes after which it is drawn again; none: it is not live
	every   time.Duration // it is also drawn again this often, for ages and usage; 0 is 15 s
	sources []live.Source // run for as long as the page's stream is open

	redirect string // answer with this address instead
}

// A draw function reads what a page shows. It changes nothing, and is called again and again.
type draw func(r *request) (page, error)

// view is the data of every template.
type view struct {
	*request
	page
	Content template.HTML // for the layout
	Live    string        // version of Content, if the page has a stream
	Notice  string        // result of the action that led here
}

// Version is that of the program.
func (v *view) Version() string { return v.site.config.Version }

// CanLogOut reports whether the browser has a session that it can end.
func (v *view) CanLogOut() bool { return v.login.LogOut }

// page registers a page. A pattern for a tenant's page starts with /t/{tenant}.
func (s *Site) page(pattern string, draw draw) {
	s.mux.Handle("GET "+pattern, s.handler(func(r *request) error {
		if live.Requested(r.Request) {
			return r.stream(draw)
		}
		p, err := draw(r)
		if err != nil {
			return err
		}
		return r.show(http.StatusOK, p)
	}))
}

// everywhere registers a page for each tenant, and for operators across all tenants.
func (s *Site) everywhere(pattern string, draw draw) {
	s.page("/t/{tenant}"+pattern, draw)
	s.page(pattern, func(r *request) (page, error) {
		if !r.Caller.Operator {
			return home(r)
		}
		return draw(r)
	})
}

// content renders the part of a page that its stream keeps current.
func (r *request) content(p page) ([]byte, error) {
	rendered, err := r.site.execute(p.template, "page", &view{request: r, page: p})
	return r.pinForms(rendered), err
}

// show answers with a whole page.
func (r *request) show(status int, p page) error {
	if p.redirect != "" {
		http.Redirect(r.w, r.Request, p.redirect, http.StatusSeeOther)
		return nil
	}
	content, err := r.content(p)
	if err != nil {
		return err
	}
	v := &view{request: r, page: p, Content: template.HTML(content)} // html/template has made it
	if r.Method == http.MethodGet {
		v.Notice = r.site.notices.take(r.login.Key, r.URL.Path)
		if len(p.watch) > 0 {
			v.Live = live.Version(content)
		}
	}
	whole, err := r.site.execute(p.template, "layout", v)
	if err != nil {
		return err
	}
	r.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(formTimeout)) // a test's recorder has none
	r.w.WriteHeader(status)
	_, _ = r.w.Write(whole) // a browser that has gone cannot be told
	return nil
}

func (s *Site) execute(file, name string, data any) ([]byte, error) {
	if s.templates[file] == nil {
		return nil, errors.New("there is no template " + file)
	}
	set, err := s.templates[file]()
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = set.ExecuteTemplate(&out, name, data)
	return showControls(out.Bytes()), err
}

// Render answers with a page outside the navigation, such as the log-in form. The template's file
// defines "content", and sees data as .Data.
func (s *Site) Render(w http.ResponseWriter, r *http.Request, status int, file, title string, data any) {
	anonymous := &request{Request: r, site: s, w: w}
	if err := anonymous.show(status, page{template: file, Title: title, Data: data}); err != nil {
		anonymous.fail(err)
	}
}

// Fail answers with an error page outside the navigation.
func (s *Site) Fail(w http.ResponseWriter, r *http.Request, err error) {
	(&request{Request: r, site: s, w: w}).fail(err)
}

func (r *request) fail(err error) {
	problem := r.problemOf(err)
	if problem.Status == http.StatusUnauthorized && r.login.Refused != nil {
		r.login.Refused(r.w, r.Request)
		return
	}
	if live.Requested(r.Request) && r.login.Client != nil && (problem.Code == "not-permitted" || problem.Code == "not-found") {
		// A browser retries a stream that fails. The page that it loads instead has none.
		live.Refuse(r.w, "reload", nil)
		return
	}
	if live.Requested(r.Request) && transient(err) {
		live.Refuse(r.w, "online", false)
		return
	}
	if err := r.show(problem.Status, errorPage(problem)); err != nil {
		r.site.logger.Error("cannot render the error page", "error", err)
		http.Error(r.w, problem.Detail, problem.Status)
	}
}

// problemOf converts an error for display, and logs one that is our own fault.
func (r *request) problemOf(err error) *api.Problem {
	problem := api.ProblemOf(err)
	if _, remote := errors.AsType[*api.Problem](err); !remote && problem.Code == "internal" {
		if r.Context().Err() == nil {
			r.site.logger.Error("page failed", "page", r.Pattern, "error", err)
		}
		problem.Detail = "this page could not be rendered; the output of `ciao web` or the log of `ciao run web` has the cause"
	}
	plain := *problem // the original may belong to err
	plain.Detail = r.plainDetail(problem)
	return &plain
}

// anyID also matches ids in quotes, which is how the API repeats the reference that it was given.
var anyID = lazyregexp.New(`[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// plainDetail words a refusal for people. Forms name things by id, but people know their names.
func (r *request) plainDetail(problem *api.Problem) string {
	detail := strings.Replace(problem.Detail, ": "+cluster.ErrConflict.Error()+": ", ": ", 1)
	ids := anyID.FindAllString(detail, -1)
	switch {
	case len(ids) == 0, r.Client == nil, transient(problem):
		return detail
	case problem.Code == "not-found" && problem.Kind != "" && slices.Contains(ids, problem.Ref):
		return "that " + strings.ReplaceAll(problem.Kind, "-", " ") + " was not found; it may already have been deleted, so check the list"
	case strings.HasSuffix(detail, " the id"): // it asks for one, because a name is ambiguous
		return detail
	}
	names := r.names(ids...)
	return anyID.ReplaceAllStringFunc(detail, func(id string) string { return cmp.Or(names[id], id) })
}

var errorTitles = map[int]string{
	http.StatusUnauthorized:          "Not logged in",
	http.StatusForbidden:             "Not allowed",
	http.StatusNotFound:              "Not found",
	http.StatusRequestEntityTooLarge: "Too large",
	http.StatusTooManyRequests:       "Too many requests",
	http.StatusInternalServerError:   "Something went wrong",
	http.StatusServiceUnavailable:    "The cluster is not answering",
	http.StatusGatewayTimeout:        "Timed out",
}

func errorPage(problem *api.Problem) page {
	p := page{template: "error.html", Title: errorTitles[problem.Status], Data: problem}
	if p.Title == "" || slices.Contains([]string{"over-quota", "no-capacity"}, problem.Code) {
		p.Title = "That was refused"
	}
	if problem.Diagnosis.Cause == cluster.CauseNoQuorum {
		p.Title = "The cluster has no quorum"
	}
	if transient(problem) {
		p.watch = []string{api.ChangeTenant} // the stream brings the page back with the controller
	}
	return p
}

func transient(err error) bool {
	return errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout)
}
