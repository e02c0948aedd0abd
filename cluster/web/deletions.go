package web

import (
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var deletionPages = pagesOf(nouns.Deletions, nounPages{
	word:        "deletion",
	words:       "deleted data",
	prefix:      "Deleted ",
	byID:        true,
	about:       "Deleted volumes, root disks and `VOLUME` directories appear here for as long as the cluster keeps them, and can be undeleted.",
	columns:     "name, type, data, size, deleted, expires",
	deleteVerb:  "Purge",
	deleteInRow: true,
}, itemHooks[api.Deletion]{
	buttons: func(r *request, d api.Deletion) []button {
		if r.Tenant.ID == "" {
			return nil
		}
		return []button{{Label: "Undelete…", Path: r.Path("deletions", d.ID, "undelete"), Class: "primary", operation: "undelete-" + d.Type}}
	},
	loss: func(d api.Deletion) string {
		return "The data of this " + d.Type + ", which was deleted " + ago(d.Deleted) + ", is erased now. This cannot be undone."
	},
})

func (s *Site) deletionRoutes() {
	deletionPages.register(s)
	s.form("/deletions/{ref}/undelete", undeleteForm, undelete)
}

func undeleteForm(r *request) (page, error) {
	d, err := deletionPages.get(r)
	if err != nil {
		return page{}, err
	}
	words := append([]string{"undelete", d.Type, d.ID}, flags("--as", r.text("as"))...)
	if r.Value("replace") != "" {
		words = append(words, "--replace")
	}
	return deletionPages.itemForm(r, "undelete", d, r.command(words...), d), r.need("undelete-" + d.Type)
}

func undelete(r *request) (outcome, error) {
	d, err := deletionPages.get(r)
	if err != nil {
		return outcome{}, err
	}
	back, err := r.Client.Undelete(r.Context(), d.Type, d.ID, api.Undelete{As: r.text("as"), Replace: r.PostForm.Has("replace")})
	switch {
	case back.Restore != "":
		return r.restoring(back.Restore), err
	case back.ID == "":
		return outcome{to: r.Path("deletions"), notice: back.Name + " gets its data back when its service next creates it."}, err
	}
	notice := strings.Join(append([]string{capitalized(d.Type) + " " + back.Name + " is back"}, back.Warnings...), "; ") + "."
	return outcome{to: r.Path(d.Type+"s", back.ID), notice: notice}, err
}
