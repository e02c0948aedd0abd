package login

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/web"
	"github.com/ciaocloud/ciao/cluster/web/internal/draft"
	"github.com/ciaocloud/ciao/cluster/web/internal/live"
)

// callTimeout bounds a call to the controller or to the OIDC provider.
const callTimeout = 20 * time.Second

// message is a page that explains something, and offers at most one next step.
type message struct {
	Text       string
	Command    string
	Link, Step string // the step's address and label
}

// pages renders what both gates show.
type pages struct {
	site  *web.Site
	large *semaphore.Weighted // large unsent forms, whose pages take many times their size in memory
}

const maxLargeForms = 8

func newPages(site *web.Site) pages { return pages{site, semaphore.NewWeighted(maxLargeForms)} }

func (p pages) busy(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Retry-After", "1")
	p.tell(w, r, http.StatusTooManyRequests, "Too many requests", message{Text: "Nothing was done. Reload this page in a moment to try again."})
}

func (p pages) tell(w http.ResponseWriter, r *http.Request, status int, title string, m message) {
	if scripted(r) {
		http.Error(w, title+". "+m.Text, status)
		return
	}
	p.site.Render(w, r, status, "login-message.html", title, m)
}

// scripted reports whether a request comes from a page's script, which cannot show another page.
func scripted(r *http.Request) bool {
	mode := r.Header.Get("Sec-Fetch-Mode")
	return live.Requested(r) || mode != "" && mode != "navigate"
}

func submitted(r *http.Request) bool { return r.Method == http.MethodPost && !scripted(r) }

// unsent is a form that was not carried out. Its page holds all that was typed and can post it
// again, so the server stores nothing for a browser that is not logged in.
type unsent struct {
	Text       string
	LogIn      bool // the browser must log in first
	Action     string
	Fields     []field
	Sealed     string // if set, it is posted instead of Fields, and has the form's files and secrets, too
	Incomplete bool   // a file, a password or a code is missing, so it cannot be posted again
}

type field struct{ Name, Value string }

// Typed returns the fields that are worth showing.
func (u unsent) Typed() []field {
	return slices.DeleteFunc(slices.Clone(u.Fields), func(f field) bool {
		return f.Value == "" || f.Name == "back" || f.Name == "confirmed" || f.Name == draft.SealedField || u.Sealed != "" && !draft.Typed(f.Name)
	})
}

// maxFields bounds the page of an unsent form, which would otherwise be far larger than the form.
const maxFields = 10_000

// keep answers a form that cannot be carried out now.
func (p pages) keep(w http.ResponseWriter, r *http.Request, status int, title string, form unsent) {
	if r.ContentLength < 0 || r.ContentLength > maxLogInForm {
		if !p.large.TryAcquire(1) {
			p.busy(w, r)
			return
		}
		defer p.large.Release(1)
	}
	form.Action = web.LocalAddress(r.URL.RequestURI())
	if err := web.ParseForm(w, r, web.MaxForm); err != nil {
		p.site.Fail(w, r, err)
		return
	}
	values := r.PostForm
	if draft.IsMultipart(r) {
		whole, err := draft.ReadForm(r, draft.FormLimits) // of the first MaxForm bytes
		if err == nil && whole.Values.Has(draft.SealableField) {
			form.Sealed = p.site.Seal(whole)
		}
		values, form.Incomplete = whole.Values, form.Sealed == ""
		maps.DeleteFunc(values, func(name string, _ []string) bool { return draft.Private(name) })
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		for _, value := range values[name] {
			form.Fields = append(form.Fields, field{name, value})
		}
	}
	if r.PostForm.Has("password") || r.PostForm.Has("otp") || len(form.Fields) > maxFields {
		form.Fields, form.Incomplete = nil, true
	}
	p.site.Render(w, r, status, "login-unsent.html", title, form)
}

// keepIfAway answers a form itself while the controller is unavailable, and reports whether it did.
func (p pages) keepIfAway(w http.ResponseWriter, r *http.Request, c *client.Client) bool {
	if !submitted(r) {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	if _, err := c.Caller(ctx); !away(err) {
		return false
	}
	p.keep(w, r, http.StatusServiceUnavailable, awayTitle, unsent{Text: "Nothing was done, and you are still logged in. Send the form again in a moment."})
	return true
}

const awayTitle = "The cluster is not answering"

func away(err error) bool {
	return errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout)
}

// statusOf returns the status with which the API has refused a call, or 0 if it has not.
func statusOf(err error) int {
	if problem, ok := errors.AsType[*api.Problem](err); ok {
		return problem.Status
	}
	return 0
}
