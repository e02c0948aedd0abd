package web

import (
	"cmp"
	"html/template"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/cluster/web/internal/live"
	"github.com/ciaocloud/ciao/templates"
)

// assetTypes does not rely on the system's table, which is wrong on some Windows machines.
var assetTypes = map[string]string{
	".css": "text/css; charset=utf-8",
	".js":  "text/javascript; charset=utf-8",
	".svg": "image/svg+xml",
}

type asset struct{ text, version string }

// load reads templates/web: parts/*.html are shared, every other HTML file is a page, and the rest
// are static files.
func (s *Site) load() error {
	s.assets, s.templates = map[string]asset{}, map[string]func() (*template.Template, error){}
	newSet := func() *template.Template {
		return template.New("").Option("missingkey=zero").Funcs(functions).Funcs(template.FuncMap{"asset": s.assetAddress, "icon": s.icon})
	}
	shared, checked := newSet(), newSet()
	for _, name := range templates.Names("web") {
		text, err := templates.Read(name)
		switch {
		case err != nil:
			return err
		case path.Ext(name) != ".html":
			s.assets[path.Base(name)] = asset{text, live.Version([]byte(text))}
		case strings.HasPrefix(name, "web/parts/"):
			if err := parse(shared, name, text); err != nil {
				return err
			}
		default:
			if err := parse(checked, name, text); err != nil {
				return err
			}
			// Each page needs its own copy of all parts, which is made when it is first shown.
			s.templates[path.Base(name)] = sync.OnceValues(func() (*template.Template, error) {
				own, err := shared.Clone()
				if err != nil {
					return nil, err
				}
				return own, parse(own, name, text)
			})
		}
	}
	return nil
}

// parse names a template after the file that the user would have to correct.
func parse(set *template.Template, name, text string) error {
	source, _ := templates.Source(name) // Read has reported any error
	_, err := set.New(cmp.Or(source, name)).Parse(text)
	return err
}

func (s *Site) assetAddress(name string) string {
	return "/static/" + name + "?v=" + s.assets[name].version
}

// icon returns a symbol of icons.svg, as decoration beside a text.
func (s *Site) icon(name string) template.HTML {
	return template.HTML(`<svg class="icon" aria-hidden="true"><use href="` + s.assetAddress("icons.svg") + "#" + template.HTMLEscapeString(name) + `"/></svg>`)
}

func (s *Site) serveAsset(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	file, found := s.assets[name]
	if !found {
		http.NotFound(w, r)
		return
	}
	if r.URL.Query().Get("v") == file.version {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}
	w.Header().Set("Content-Type", assetTypes[path.Ext(name)])
	http.ServeContent(w, r, name, time.Time{}, strings.NewReader(file.text))
}
