package main

import (
	"context"
	"net/netip"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/datasource/schema"
)

var (
	imageSource    = source[image]{noun: "image", doc: "Reads the tenant's or a public image.", read: readImage}
	workloadSource = source[workload]{noun: "workload", doc: "Reads the tenant's or a public workload.", read: readWorkload}
	ingressSource  = source[ingress]{noun: "ingress", doc: "Reads the cluster's HTTPS ingress.", read: func(x *call, _ *ingress) (ingress, error) {
		i, err := x.Ingress(x.ctx)
		return ingress{i.Enabled, i.Addresses}, err
	}}
)

type ingress struct {
	Enabled   bool         `json:"enabled"`
	Addresses []netip.Addr `json:"addresses" doc:"where the DNS records of hosts should point"`
}

// A source is a data source. Its inputs are the name and the tenant, if its model has them.
type source[M any] struct {
	noun, doc string
	read      func(*call, *M) (M, error)

	model[M]
	provider *ciaoProvider
}

func (s source[M]) of(p *ciaoProvider) func() datasource.DataSource {
	s.model, s.provider = modelOf[M](), p
	for n, a := range s.attributes {
		switch {
		case a.is(writeOnly):
			delete(s.typ.AttributeTypes, a.name)
		case a.name == "name":
			s.attributes[n].options = []string{required}
		case a.name == "tenant":
			s.attributes[n].options = nil
		default:
			s.attributes[n].options = []string{output}
		}
	}
	s.attributes = slices.DeleteFunc(s.attributes, func(a attribute) bool { return a.is(writeOnly) })
	return func() datasource.DataSource { return s }
}

func (s source[M]) Metadata(_ context.Context, _ datasource.MetadataRequest, response *datasource.MetadataResponse) {
	response.TypeName = typeName(s.noun)
}

func (s source[M]) Schema(_ context.Context, _ datasource.SchemaRequest, response *datasource.SchemaResponse) {
	response.Schema = schema.Schema{Description: s.doc, Attributes: map[string]schema.Attribute{}}
	for name, a := range schemaOf(s.attributes, nil) {
		response.Schema.Attributes[name] = a
	}
}

func (s source[M]) Read(ctx context.Context, request datasource.ReadRequest, response *datasource.ReadResponse) {
	s.provider.run(ctx, &response.Diagnostics, "read", s.noun, valuesOf(request.Config.Raw), func(x *call) error {
		if _, err := s.parse(x.config); err != nil {
			return err
		}
		x.ref = as[string](x.config["name"])
		m, err := s.read(x, nil)
		if missing(err, s.noun) {
			return problem("name", "%v; `ciao list %ss` shows the names", err, s.noun)
		}
		state := s.encode(m)
		for name, value := range x.config {
			if !value.IsNull() {
				state[name] = value
			}
		}
		response.State.Raw = s.object(state)
		return err
	})
}
