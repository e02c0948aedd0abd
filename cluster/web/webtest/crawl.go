package webtest

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/html"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Crawl follows links from the start page, and returns all responses. To save time, it follows only
// those on a tenant's first page of each [Page.Kind].
func (u *User) Crawl() (pages []Page) {
	u.t.Helper()
	type link struct {
		to   *url.URL
		from Page
	}
	seen, followed := map[string]bool{"/?": true}, map[string]bool{}
	for queue := []link{{to: &url.URL{Path: "/"}}}; len(queue) > 0; queue = queue[1:] {
		p := u.Get(queue[0].to.RequestURI())
		p.Referrer = queue[0].from.Path
		pages = append(pages, p)
		kind := tenantInPath.FindString(p.Path) + p.Kind()
		if followed[kind] {
			continue
		}
		followed[kind] = true
		for _, to := range p.Links() {
			key := to.Path + "?" + strings.Join(slices.Sorted(maps.Keys(to.Query())), "&")
			if !seen[key] {
				seen[key] = true
				queue = append(queue, link{to, p})
			}
		}
	}
	return pages
}

var tenantInPath = lazyregexp.New(`^/t/[^/]+`)

// Elements returns the elements of the page, or none if it is not HTML.
func (p Page) Elements() (elements []*html.Node) {
	if p.document == nil {
		return nil
	}
	for node := range p.document.Descendants() {
		if node.Type == html.ElementNode {
			elements = append(elements, node)
		}
	}
	return elements
}

// Attribute returns the value of an element's attribute, and whether it is present.
func Attribute(element *html.Node, name string) (string, bool) {
	for _, attribute := range element.Attr {
		if attribute.Key == name {
			return attribute.Val, true
		}
	}
	return "", false
}

func attribute(element *html.Node, name string) string {
	value, _ := Attribute(element, name)
	return value
}

func text(element *html.Node) string {
	var all strings.Builder
	for node := range element.Descendants() {
		if node.Type == html.TextNode {
			all.WriteString(node.Data)
		}
	}
	return all.String()
}

// resolve returns the target of a link, or nil if it leaves the site.
func (p Page) resolve(link string) *url.URL {
	base, _ := url.Parse(p.Path) // a server has accepted it
	to, err := base.Parse(link)
	if err != nil || to.Scheme != "" || to.Host != "" {
		return nil
	}
	return to
}

// Links returns the targets of the page's links to this site.
func (p Page) Links() (links []*url.URL) {
	for _, element := range p.Elements() {
		if href, found := Attribute(element, "href"); found && element.Data == "a" {
			if to := p.resolve(href); to != nil {
				links = append(links, to)
			}
		}
	}
	return links
}

// Problem returns the page's error message, or "".
func (p Page) Problem() string {
	for _, element := range p.Elements() {
		if id := attribute(element, "id"); id == "problem" || id == "error" {
			return strings.Join(strings.Fields(text(element)), " ")
		}
	}
	return ""
}

var stateInHeading = lazyregexp.New(`</h1>\s*<span class="state (\w+)`)

// Kind is the same for pages that differ only in their data. It is the route, and on the page of an
// object the tone of its state.
func (p Page) Kind() string {
	if state := stateInHeading.FindStringSubmatch(p.HTML); state != nil {
		return p.Route + " " + state[1]
	}
	return p.Route
}

// Commands returns the ciao command lines that the page offers to copy.
func (p Page) Commands() (commands []string) {
	for _, element := range p.Elements() {
		if command := attribute(element, "data-copy"); strings.HasPrefix(command, "ciao ") {
			commands = append(commands, command)
		}
	}
	return commands
}

// Button is what a submit button posts.
type Button struct {
	Label, Action string
	Fields        []string // names and values, for [User.Post]
	Typed         []string // names of the fields that take text, except passwords
}

// Buttons returns the enabled buttons of the page's URL-encoded POST forms. Each has the form's
// default values, with the first checkbox ticked, and "sample" in empty required fields.
func (p Page) Buttons() (buttons []Button) {
	elements := p.Elements()
	for _, form := range elements {
		if form.Data != "form" || attribute(form, "method") != "post" || attribute(form, "enctype") != "" {
			continue
		}
		var shared Button
		var submitters []*html.Node
		ticked := false
		for _, control := range elements {
			if _, disabled := Attribute(control, "disabled"); disabled || !owns(form, control) {
				continue
			}
			name, value, kind := attribute(control, "name"), attribute(control, "value"), attribute(control, "type")
			_, checked := Attribute(control, "checked")
			switch {
			case control.Data == "button" && kind != "button":
				submitters = append(submitters, control)
				continue
			case name == "" || control.Data == "button" || kind == "radio" && !checked:
				continue
			case kind == "checkbox":
				if !checked && (ticked || name != "id") {
					continue
				}
				ticked, value = true, cmp.Or(value, "on")
			case control.Data == "select":
				value = selected(control)
			case kind != "hidden" && kind != "radio":
				if kind != "password" { // it is never sent back
					shared.Typed = append(shared.Typed, name)
				}
				value += text(control)
				if _, required := Attribute(control, "required"); required {
					value = cmp.Or(value, "sample")
				}
			}
			shared.Fields = append(shared.Fields, name, value)
		}
		for _, submitter := range submitters {
			button := shared
			button.Label = cmp.Or(strings.TrimSpace(text(submitter)), attribute(submitter, "aria-label"))
			button.Action = p.resolve(cmp.Or(attribute(submitter, "formaction"), attribute(form, "action"))).RequestURI()
			if name := attribute(submitter, "name"); name != "" {
				button.Fields = slices.Concat(shared.Fields, []string{name, attribute(submitter, "value")})
			}
			buttons = append(buttons, button)
		}
	}
	return buttons
}

func owns(form, control *html.Node) bool {
	if id, found := Attribute(control, "form"); found {
		return id == attribute(form, "id")
	}
	return slices.Contains(slices.Collect(control.Ancestors()), form)
}

func selected(menu *html.Node) (value string) {
	first := true
	for option := range menu.Descendants() {
		if _, chosen := Attribute(option, "selected"); option.Type == html.ElementNode && option.Data == "option" && (first || chosen) {
			var found bool
			if value, found = Attribute(option, "value"); !found {
				value = text(option)
			}
			first = false
		}
	}
	return value
}
