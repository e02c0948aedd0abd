package web

import (
	"fmt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// tenantField has the id of the tenant that a page was rendered for. Addresses have only its name,
// which another tenant may take while the page is open.
const tenantField = "tenant-id"

var postForm = lazyregexp.New(`<form [^>]*method="post"[^>]*>`)

// pinForms adds tenantField to every form, so that no template can forget it.
func (r *request) pinForms(rendered []byte) []byte {
	if r.Tenant.ID == "" {
		return rendered
	}
	field := `<input type="hidden" name="` + tenantField + `" value="` + r.Tenant.ID + `">` // a UUID
	return []byte(postForm.ReplaceAllString(string(rendered), "$0"+field))
}

// sameTenant refuses a request from a page that was rendered for the tenant with another id.
func (r *request) sameTenant(id string) error {
	if id == "" || id == r.Tenant.ID {
		return nil
	}
	return fmt.Errorf("%w: another tenant has taken the name %s since the page was opened, so nothing was done; check which tenant you mean", cluster.ErrConflict, r.Tenant.Name)
}

// sameInstance refuses to detach something that has moved since its page was rendered.
func (r *request) sameInstance(attachedTo string) error {
	if shown := r.Value("from"); shown == "" || attachedTo == "" || shown == attachedTo {
		return nil
	}
	return fmt.Errorf("%w: it has been attached to another instance since the page was opened, so nothing was done; check it and try again", cluster.ErrConflict)
}
