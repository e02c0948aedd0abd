package webtest

import (
	"bytes"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
)

// Fill gives blue and green the same sample application, with equal names, and waits until it has
// settled.
func (c *Cluster) Fill() *Cluster {
	c.t.Helper()
	operator := c.Client(c.Operator())
	c.must(operator.CreatePool(c.t.Context(), api.CreatePool{Name: "lab", Addresses: []string{"198.51.100.16/28"}}))
	for _, tenant := range []string{apiservertest.Blue, apiservertest.Green} {
		c.must(operator.UpdateQuota(c.t.Context(), tenant, api.UpdateQuota{Limits: map[string]string{"instances": "20", "vcpus": "8"}}))
		c.must(c.grant(operator.ForTenant(tenant), "media", "/mnt/media"))
		c.fill(c.Client(c.Tenant(tenant)))
		c.fillRoutes(tenant)
		c.fillAccess(tenant)
	}
	c.must(operator.CreateUser(c.t.Context(), api.CreateUser{Name: "newcomer"}))
	return c
}

// grant lets a tenant write to a directory of all nodes.
func (c *Cluster) grant(operator *client.Client, name, directory string) (api.Grant, error) {
	request := api.CreateGrant{Name: name, HostResource: cluster.HostResource{Directory: directory, Writable: true}, Shared: true}
	nodes, err := c.Controller.Nodes(c.t.Context())
	c.must(nil, err)
	for _, n := range nodes {
		request.Nodes = append(request.Nodes, n.ID)
	}
	return operator.CreateGrant(c.t.Context(), request)
}

func (c *Cluster) fill(as *client.Client) {
	c.t.Helper()
	ctx := c.t.Context()
	small := api.Requirements{VCPUs: 0.25, MemoryMiB: 128}
	for _, w := range []api.CreateWorkload{
		{Name: "web", Image: "nginx:1.27", Description: "The shop's front end", Requirements: small, Ports: []api.PortSpec{{Port: 80}}},
		{Name: "postgres", Image: "postgres:17", Description: "Orders and customers", Requirements: api.Requirements{VCPUs: 0.5, MemoryMiB: 512}, Environment: map[string]string{"POSTGRES_PASSWORD": Password}},
		{Name: "redis", Image: "redis:7", Requirements: small, Options: cluster.Options{Secrets: []string{"orders-password"}, SecurityGroups: []string{"caches"}}},
		{Name: "report", Image: "busybox", Description: "The nightly report", Requirements: small, Command: []string{"exit", "3"}},
		{Name: "analytics", Image: "clickhouse:25", Requirements: api.Requirements{VCPUs: 2, MemoryMiB: 4 << 20}},
	} {
		w.Kind = cluster.KindContainer
		c.must(as.CreateWorkload(ctx, w))
	}
	c.must(as.CreateVolume(ctx, api.CreateVolume{Name: "data", SizeMiB: 64, Project: "shop"}))
	c.AddDisk(as, "debian")
	c.must(as.CreateSecret(ctx, "orders-password", []byte(Password)))
	c.must(as.PutSecurityGroup(ctx, "caches", api.PutSecurityGroup{
		Inbound:  cluster.Rules{Allow: []cluster.Rule{{From: cluster.PeerSubnet, Port: cluster.PortRange{First: 6379, Last: 6379}}}},
		Outbound: cluster.Rules{None: true},
	}))
	c.must(as.PutRegistryLogin(ctx, "registry.example:5000", cluster.Credentials{User: "deploy", Password: Password}))
	c.must(as.CreateChannel(ctx, api.CreateChannel{Name: "team", Type: cluster.ChannelSlack, ChannelSettings: api.ChannelSettings{Address: new("https://chat.invalid/hook"), Password: new(Password)}}))
	var all []api.Instance
	for _, request := range []api.CreateInstances{
		{Workload: "web", Name: "web", Count: 3, Labels: map[string]string{"tier": "front"}},
		{Workload: "postgres", Name: "db", Volumes: []api.InstanceVolume{{Volume: "data", Target: "/var/lib/postgresql"}}},
		{Workload: "redis", Name: "cache"},
		{Workload: "report", Name: "report"},
		{Workload: "analytics", Name: "analytics"},
	} {
		created, err := as.CreateInstances(ctx, request)
		c.must(nil, err)
		all = append(all, created...)
	}
	c.must(as.Wait(ctx, all, func(i api.Instance, _ bool) (bool, error) {
		return i.State.Settled() && (i.Name != "report" || i.State == cluster.Exited), nil
	}, nil))
	cache, err := as.StopInstance(ctx, "cache")
	c.must(nil, err)
	c.must(as.Wait(ctx, []api.Instance{cache}, client.Inactive, nil))
	c.must(as.CreateExternalIP(ctx, api.CreateExternalIP{Instance: "web-1"}))
	c.fillService(as, "sessions", api.PutService{Workload: "redis", Project: "shop"})
	c.must(as.PutService(ctx, "shop-front", api.PutService{
		Workload:  "web",
		Project:   "shop",
		Aliases:   []string{"front"},
		DependsOn: []cluster.Dependency{{Service: "sessions", Condition: cluster.UntilStarted}},
		Count:     new(0),
	}))
	c.runJob(as, "nightly", api.PutJob{Workload: "report", JobSpec: cluster.JobSpec{Project: "shop", Schedule: "0 3 29 2 *", TimeZone: "Europe/Dublin"}})
	c.storeSource(as, "shop", api.ReportSource{State: cluster.SourceDeployed, Services: []string{"shop-front"}},
		cluster.SourceFile{Name: "compose.yaml", Content: []byte(sampleCompose)},
		cluster.SourceFile{Name: ".env", Content: []byte("DATABASE_PASSWORD=" + Password + "\n")},
		cluster.SourceFile{Name: "nginx.conf", Content: []byte("server {\n  listen 80;\n}\n")})
}

const sampleCompose = `services:
  front:
    image: nginx:1.27
    environment:
      PASSWORD: ${DATABASE_PASSWORD}
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
`

// storeSource records a project's files without deploying them.
func (c *Cluster) storeSource(as *client.Client, project string, report api.ReportSource, files ...cluster.SourceFile) {
	c.t.Helper()
	content := cluster.SourceContent{Files: files, Main: []string{files[0].Name}}
	stored, err := as.PutSource(c.t.Context(), project, api.PutSource{Format: cluster.SourceCompose, Uploaded: true, Content: &content})
	c.must(nil, err)
	report.Version = stored.Version
	c.must(as.ReportSource(c.t.Context(), project, report))
}

// AddDisk uploads a small disk image for VMs.
func (c *Cluster) AddDisk(as *client.Client, name string) {
	c.t.Helper()
	disk := make([]byte, 64<<10)
	image, err := as.CreateImage(c.t.Context(), api.CreateImage{Name: name, Format: cluster.FormatRaw, Bytes: int64(len(disk))})
	c.must(nil, err)
	c.must(as.UploadImage(c.t.Context(), image.ID, 0, bytes.NewReader(disk)))
}

// runJob creates a job, and waits for the end of one run.
func (c *Cluster) runJob(as *client.Client, name string, request api.PutJob) {
	c.t.Helper()
	c.must(as.PutJob(c.t.Context(), name, request))
	job, err := as.StartJob(c.t.Context(), name)
	c.must(nil, err)
	_, _, err = as.WaitRun(c.t.Context(), job)
	c.must(nil, err)
}

// fillService adds a service with a second revision, so that it can be rolled back.
func (c *Cluster) fillService(as *client.Client, name string, request api.PutService) {
	c.t.Helper()
	ctx := c.t.Context()
	request.Update.Stable = new(cluster.Duration)
	first := request
	first.Workload, first.Recipe = name, &api.CreateWorkload{Name: name, Kind: cluster.KindContainer, Image: "redis:6", Environment: map[string]string{"PASSWORD": Password}}
	c.must(as.PutService(ctx, name, first))
	c.must(as.WaitServices(ctx, []client.ServiceGoal{{Name: name, Revision: 1}}, nil))
	c.must(as.PutService(ctx, name, request))
	c.must(as.WaitServices(ctx, []client.ServiceGoal{{Name: name, Revision: 2}}, nil))
}

// fillRoutes adds an active and a pending domain, each with a route.
func (c *Cluster) fillRoutes(tenant string) {
	c.t.Helper()
	operator := c.Client(c.Operator()).ForTenant(tenant)
	owner, err := operator.Tenant(c.t.Context(), tenant)
	c.must(nil, err)
	domain := owner.Name + ".example"
	c.must(operator.CreateDomain(c.t.Context(), api.CreateDomain{Name: domain}))
	c.must(c.Client(c.Tenant(tenant)).CreateDomain(c.t.Context(), api.CreateDomain{Name: "example.net"}))
	c.must(operator.SetRoutes(c.t.Context(), "sessions", []cluster.Route{
		{Host: "shop." + domain, Path: "/sessions/v1", Port: 8080, Protocol: cluster.RouteH2C, Allow: []string{"10.8.0.0/16"}},
		{Host: "shop.example.net", Redirect: "shop." + domain},
	}))
}

// fillAccess adds two active users, an invited one, an API key, and a refusal for the audit log.
func (c *Cluster) fillAccess(tenant string) {
	c.t.Helper()
	ctx := c.t.Context()
	olga := c.Client(c.Tenant(tenant)).WithToken(c.Session("olga", cluster.RoleOwner, tenant)).Forwarding("203.0.113.7")
	c.must(olga.CreateUser(ctx, api.CreateUser{Name: "ivan", Role: cluster.RoleViewer}))
	c.AddUserWithFactor("tess", tenant)
	key, err := olga.CreateAPIKey(ctx, api.CreateAPIKey{Name: "dashboard", Role: cluster.RoleViewer})
	c.must(nil, err)
	if _, err := olga.WithToken(key.Key).StopInstance(ctx, "db"); err == nil {
		c.t.Fatal("a viewer's key stopped an instance")
	}
}

// Password is in the environment of the sample workload postgres. Viewers must never see it.
const Password = "sample-database-password"

func (c *Cluster) must(_ any, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
