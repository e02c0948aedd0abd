package workload

import (
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"text/template"
	"text/template/parse"
)

// A Gate is asked before untrusted workload files make the host read, fetch or run anything.
type Gate interface {
	// Open opens a workload file.
	Open(path string) (*os.File, error)
	// Allow returns an error unless the user consents to all the requests.
	Allow(requests ...string) error
}

// harmless are the template names that reveal only what every guest is given anyway. Any other
// name, including one that is added later, needs consent.
var harmless = strings.Fields(`User UID GID PublicKey Hostname UUID HostIP Mounts Synced MountPath Networks
	Arch Uname HostShare Packages PackageUpgrade GitUserName GitEmail HTTPProxy HTTPSProxy NoProxy
	beginTask endTaskOk endTaskFail endTaskCheck message proxyVars proxyEnv`)

func (s Source) builtIn() bool { return strings.HasPrefix(s.Origin, embeddedPrefix) }

// parse parses a file, once the gate has allowed what its templates use.
func (f Finder) parse(src Source, ws *Workspace) (*level, error) {
	if f.Gate == nil {
		return parseLevel(src, ws)
	}
	spec, config, err := split(src)
	if err != nil {
		return nil, err
	}
	functions, used := Functions(), map[string]bool{}
	config, _ = protect(config, functions)
	for _, doc := range []document{spec, config} {
		if doc.empty {
			continue
		}
		t, err := template.New(doc.file).Delims(doc.dialect.left, "}}").Funcs(functions).Parse(doc.text)
		if err != nil {
			return nil, templateProblem(doc, err)
		}
		for _, each := range t.Templates() {
			collectNames(used, each.Root)
		}
	}
	var requests []string
	for _, name := range slices.Sorted(maps.Keys(used)) {
		_, field := reflect.TypeFor[Workspace]().FieldByName(name)
		_, method := reflect.TypeFor[*Workspace]().MethodByName(name)
		switch {
		case slices.Contains(harmless, name):
		case method: // it may run a program in the project's directory, also for a built-in workload
			requests = append(requests, "look up ."+name+" on this host, for "+src.Ref)
		case src.builtIn():
		case field:
			requests = append(requests, "read the template value ."+name)
		case functions[name] != nil:
			requests = append(requests, "use the template function "+name)
		}
	}
	if err := f.Gate.Allow(requests...); err != nil {
		return nil, err
	}
	src.granted = used
	return parseLevel(src, ws)
}

// collectNames adds the fields, methods and functions that parts of a template name.
func collectNames(names map[string]bool, nodes ...parse.Node) {
	for _, node := range nodes {
		if reflect.ValueOf(node).IsNil() {
			continue
		}
		var found []string
		switch n := node.(type) {
		case *parse.ListNode:
			collectNames(names, n.Nodes...)
		case *parse.ActionNode:
			collectNames(names, n.Pipe)
		case *parse.TemplateNode:
			collectNames(names, n.Pipe)
		case *parse.IfNode:
			collectNames(names, n.Pipe, n.List, n.ElseList)
		case *parse.RangeNode:
			collectNames(names, n.Pipe, n.List, n.ElseList)
		case *parse.WithNode:
			collectNames(names, n.Pipe, n.List, n.ElseList)
		case *parse.PipeNode:
			for _, command := range n.Cmds {
				collectNames(names, command.Args...)
			}
		case *parse.ChainNode:
			collectNames(names, n.Node)
			found = n.Field
		case *parse.FieldNode:
			found = n.Ident
		case *parse.VariableNode:
			found = n.Ident
		case *parse.IdentifierNode:
			found = []string{n.Ident}
		}
		for _, name := range found {
			names[name] = true
		}
	}
}

// sees returns the workspace as a file's templates see it, without the fields that the file may not
// use. Checking names is not enough, because a template can print the whole workspace.
func (s Source) sees(ws *Workspace) *Workspace {
	if s.granted == nil || s.builtIn() {
		return ws
	}
	var part Workspace
	from, to := reflect.ValueOf(ws).Elem(), reflect.ValueOf(&part).Elem()
	for i := range from.NumField() {
		if f := from.Type().Field(i); f.IsExported() && (s.granted[f.Name] || slices.Contains(harmless, f.Name)) {
			to.Field(i).Set(from.Field(i))
		}
	}
	return &part
}

// MayDownload reports whether the guest may fetch URLs through the host during its set-up.
func (w *Workload) MayDownload() bool {
	return slices.ContainsFunc(w.chain, func(l *level) bool { return l.source.granted == nil || l.source.granted["download"] })
}
