package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"reflect"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// settings are the provider block. Empty strings are refused, because a variable without a value
// must not select the default cluster.
type settings struct {
	Context     string           `json:"context,omitempty" null:"refused" doc:"name of a saved login"`
	Controller  string           `json:"controller,omitempty" null:"refused" doc:"host, host:port or URL; or several, separated by commas"`
	Certificate string           `json:"certificate,omitempty" null:"refused" tf:"sensitive" doc:"content of a login file, or a certificate and its key in PEM"`
	APIKey      string           `json:"api_key,omitempty" null:"refused" tf:"sensitive" doc:"an API key, in place of a certificate"`
	CA          string           `json:"ca,omitempty" null:"refused" doc:"the cluster's CA certificate in PEM"`
	Tenant      string           `json:"tenant,omitempty" null:"refused" doc:"name or id of the tenant of new resources that name none"`
	Admin       bool             `json:"admin,omitempty" doc:"use the operator's certificate, as ciao --admin does"`
	Timeout     cluster.Duration `json:"timeout,omitempty" doc:"time that the change of one resource may take; 30m by default"`
}

const (
	defaultTimeout = 30 * time.Minute
	readTimeout    = time.Minute
	envUndelete    = "CIAO_UNDELETE"
)

// ciaoProvider lives for one phase of a run: OpenTofu starts another process to apply a plan.
type ciaoProvider struct {
	client   *client.Client // nil while the settings are unknown
	timeout  time.Duration
	undelete bool     // new resources get the deleted data of their names
	ciao     string   // the command, with the flags that select the same login
	adopted  sync.Map // ids of the destroyed tenants that it has brought back
	blocks   blocks
}

var errUnknownCluster = errors.New("the provider's settings are not known yet, so it cannot read the cluster; first apply what they depend on, with -target")

func (*ciaoProvider) Metadata(_ context.Context, _ provider.MetadataRequest, response *provider.MetadataResponse) {
	response.TypeName, response.Version = "ciao", version
}

func (*ciaoProvider) Schema(_ context.Context, _ provider.SchemaRequest, response *provider.SchemaResponse) {
	all := map[string]schema.Attribute{}
	for _, a := range modelOf[settings]().attributes {
		all[a.name] = schema.StringAttribute{Optional: true, Sensitive: a.is(sensitive), Description: a.doc()}
		if a.typ.Kind() == reflect.Bool {
			all[a.name] = schema.BoolAttribute{Optional: true, Description: a.doc()}
		}
	}
	response.Schema.Attributes = all
}

func (p *ciaoProvider) Configure(_ context.Context, request provider.ConfigureRequest, response *provider.ConfigureResponse) {
	if request.Config.Raw.IsFullyKnown() {
		r := reporter{diagnostics: &response.Diagnostics, subject: "the provider", config: valuesOf(request.Config.Raw)}
		r.failed("configure", p.connect(r.config))
	}
}

func (p *ciaoProvider) connect(block values) error {
	s, err := modelOf[settings]().parse(block)
	if err != nil {
		return err
	}
	if p.timeout = cmp.Or(time.Duration(s.Timeout), defaultTimeout); p.timeout < 0 {
		return problem("timeout", "must not be negative")
	}
	if p.undelete, err = strconv.ParseBool(cmp.Or(os.Getenv(envUndelete), "false")); err != nil {
		return errors.New(envUndelete + " must be true or false")
	}
	if p.ciao = "ciao"; s.Admin {
		p.ciao += " --admin"
	}
	if s.Context != "" {
		p.ciao += " --context " + terminal.Quote(s.Context)
	}
	config, err := client.Lookup(client.Selection{
		Context: s.Context, Controller: s.Controller, CertificateText: s.Certificate, APIKey: s.APIKey, CAText: s.CA, Tenant: s.Tenant, Admin: s.Admin,
		Strict: true,
	})
	if err == nil {
		p.client, err = client.New(config)
	}
	return err
}

func (p *ciaoProvider) Resources(context.Context) []func() resource.Resource {
	return []func() resource.Resource{
		domains.of(p), externalIPs.of(p), images.of(p), instances.of(p), jobs.of(p), repositories.of(p), secrets.of(p),
		securityGroups.of(p), services.of(p), sshKeys.of(p), tenants.of(p), volumes.of(p), workloads.of(p),
	}
}

func (p *ciaoProvider) DataSources(context.Context) []func() datasource.DataSource {
	return []func() datasource.DataSource{imageSource.of(p), ingressSource.of(p), workloadSource.of(p)}
}
