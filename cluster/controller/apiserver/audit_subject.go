package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

// subject is what an audited call is about. It is derived from the shapes that all operations
// share, so that a new operation needs no code here.
type subject struct {
	tenant string // whose record it is
	name   string
	count  int
	names  []string // of all that the call destroyed, if it takes several
	role   cluster.Role
	found  bool // the object in the path existed before the call
}

// shapes is what the audit log knows about the registered operations. Only New writes it.
type shapes struct {
	streams map[string]bool   // by operation id: whether the response is a stream
	getters map[string]getter // by collection
}

// getter is the operation GET /COLLECTION/{ref}. Its result is not valid if it fails.
type getter struct {
	operation *huma.Operation
	get       func(ctx context.Context, ref string) reflect.Value
}

// learn notes the shape of an operation.
func (s *Server) learn(op huma.Operation, input, output reflect.Type, do handler) {
	s.shapes.streams[op.OperationID] = output == reflect.TypeFor[huma.StreamResponse]()
	parameter := parameterOf(&op)
	if op.Method != http.MethodGet || op.Path != api.Version+"/"+collectionOf(&op)+"/{"+parameter+"}" {
		return
	}
	fields := reflect.VisibleFields(input)
	field := fields[slices.IndexFunc(fields, func(f reflect.StructField) bool { return f.Tag.Get("path") == parameter })]
	s.shapes.getters[collectionOf(&op)] = getter{&op, func(ctx context.Context, ref string) reflect.Value {
		in := reflect.New(input)
		in.Elem().FieldByIndex(field.Index).SetString(ref)
		answer, err := do(ctx, in.Interface())
		if err != nil {
			return reflect.Value{}
		}
		return reflect.Indirect(fieldOf(reflect.ValueOf(answer), "Body").Elem())
	}}
}

// lookUp returns the object in a call's path, if the caller may see it.
func (s *Server) lookUp(c *call) reflect.Value {
	getter, known := s.shapes.getters[collectionOf(c.operation)]
	if !known || !c.scoped || refOf(c) == "" || !c.caller.May(getter.operation.OperationID, c.scope) {
		return reflect.Value{}
	}
	inner := *c
	inner.operation = getter.operation
	return getter.get(context.WithValue(context.WithoutCancel(c.request.Context()), callKey{}, &inner), refOf(c))
}

// noteSubject looks at a call before its handler runs, which may delete or rename the object.
func (s *Server) noteSubject(c *call, input any) {
	if !s.audited(c.operation) {
		return
	}
	about := s.addressed(c)
	body := fieldOf(reflect.ValueOf(input), "Body")
	if name := textOf(body, "Name"); refOf(c) == "" && !aboutCaller(c.operation) && plainIn(c.operation, name) {
		about.name = name
	}
	about.role = cluster.Role(textOf(body, "Role"))
	if visibility := cluster.Visibility(textOf(body, "Visibility")); c.caller.Operator && (visibility == cluster.Public || visibility == cluster.Internal) {
		about.tenant = "" // whichever tenant the request names
	}
	c.subject = &about
}

// addressed returns the object in a call's path. A caller's records never go to a tenant in which
// it has no role.
func (s *Server) addressed(c *call) subject {
	about, ref := subject{tenant: c.scope}, refOf(c)
	if about.tenant == "" && (!c.caller.Operator || aboutCaller(c.operation)) {
		about.tenant = s.config.Audit.Home(c.caller)
	}
	if plainIn(c.operation, ref) {
		about.name = ref
	}
	if object := s.lookUp(c); object.IsValid() {
		owner := textOf(object, "Tenant")
		if tenant, ok := object.Interface().(api.Tenant); ok {
			owner = tenant.ID
		}
		about.name, about.tenant, about.found = nameOf(object), cmp.Or(about.tenant, owner), true
	}
	return about
}

// subjectsOf returns what a finished call was about, once for each tenant that it affected.
func (s *Server) subjectsOf(c *call) (all []subject) {
	if c.subject == nil { // refused before its input was read
		about := s.addressed(c)
		if c.lapsed != nil {
			about.tenant = c.lapsed.Tenant
		}
		return []subject{about}
	}
	about := *c.subject
	if aboutCaller(c.operation) || !c.caller.Operator && c.scoped {
		about.tenant = s.addressed(c).tenant // the handler has found the caller or the scope
	}
	if len(c.destroyed) > 0 {
		if about.found {
			all = append(all, about)
		}
		for _, tenant := range slices.Sorted(maps.Keys(c.destroyed)) {
			all = append(all, subject{tenant: tenant, names: slices.Sorted(slices.Values(c.destroyed[tenant]))})
		}
		return all
	}
	if deleted, ok := c.result.(api.Deleted); ok {
		about.count = deleted.Count
	}
	if about.found {
		return []subject{about}
	}
	objects := objectsIn(reflect.ValueOf(c.result))
	for _, object := range objects {
		for _, tenant := range tenantsOf(object, about.tenant) {
			i := slices.IndexFunc(all, func(other subject) bool { return other.tenant == tenant })
			if i < 0 {
				i, all = len(all), append(all, about)
				all[i].tenant, all[i].name = tenant, cmp.Or(nameOf(object), about.name)
			}
			if len(objects) > 1 {
				all[i].count++
			}
		}
	}
	if len(all) == 0 {
		return []subject{about}
	}
	return all
}

// destroy notes one of several objects that a call has destroyed, with its tenants. The response
// cannot tell: it may have only their number, or be an error that came after some of them.
func (c *call) destroy(name string, tenants ...string) {
	if c.destroyed == nil {
		c.destroyed = map[string][]string{}
	}
	if len(tenants) == 0 {
		tenants = []string{""}
	}
	for _, tenant := range tenants {
		c.destroyed[tenant] = append(c.destroyed[tenant], name)
	}
}

func (c *call) destroyedInstances(instances []cluster.Instance) {
	for _, instance := range instances {
		c.destroy(cmp.Or(instance.Name, instance.ID), instance.Tenant)
	}
}

// parameterOf returns the name of the first parameter in an operation's path.
func parameterOf(op *huma.Operation) string {
	_, rest, _ := strings.Cut(op.Path, "{")
	parameter, _, _ := strings.Cut(rest, "}")
	return parameter
}

func refOf(c *call) string { return c.request.PathValue(parameterOf(c.operation)) }

func nameOf(object reflect.Value) string {
	if object.Type() == reflect.TypeFor[api.Ingress]() {
		return "ingress"
	}
	return cmp.Or(textOf(object, "Name"), textOf(object, "Hostname"), textOf(object, "ID"), textOf(object, "Address"))
}

// plain reports whether text looks like a name, an id or an address. Other text is not recorded,
// because it may be a token or a key that was pasted in the wrong place.
func plain(text string) bool {
	name, tenant, qualified := strings.Cut(text, "@")
	address, err := netip.ParseAddr(text)
	return cluster.ValidName(name) && (!qualified || cluster.ValidName(tenant)) || cluster.ValidID(text) || err == nil && address.Zone() == ""
}

// plainIn also accepts the names of domains.
func plainIn(op *huma.Operation, text string) bool {
	if collectionOf(op) == "domains" {
		_, err := cluster.CanonicalHost(text)
		return err == nil
	}
	return plain(text)
}

// objectsIn returns the items of a list, or else the response itself, if there is one.
func objectsIn(response reflect.Value) (objects []reflect.Value) {
	items := fieldOf(response, "Items")
	if items.Kind() != reflect.Slice {
		if response.IsValid() {
			objects = append(objects, response)
		}
		return objects
	}
	for _, item := range items.Seq2() {
		objects = append(objects, item)
	}
	return objects
}

func tenantsOf(object reflect.Value, fallback string) []string {
	if several := fieldOf(object, "Tenants"); several.IsValid() { // of a certificate
		if ids, _ := several.Interface().([]string); len(ids) > 0 {
			return ids
		}
	}
	return []string{cmp.Or(textOf(object, "Tenant"), fallback)}
}

// fieldOf returns a field of a struct or of a pointer to one, or the zero Value.
func fieldOf(value reflect.Value, name string) reflect.Value {
	if value = reflect.Indirect(value); value.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	return reflect.Indirect(value.FieldByName(name))
}

func textOf(value reflect.Value, name string) string {
	if field := fieldOf(value, name); field.IsValid() && !field.IsZero() {
		return fmt.Sprint(field.Interface())
	}
	return ""
}
