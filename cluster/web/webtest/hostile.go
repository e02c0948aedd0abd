package webtest

import (
	"crypto/ed25519"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Texts that must stay text. Markup that is not escaped creates an element or an attribute named
// x-injected, and a shell that is given it unquoted runs a command of that name.
const (
	Markup   = `"'x-injected ></textarea><x-injected><script>x-injected</script>$(x-injected)` + "`<x-injected>`"
	Controls = "\x1b[31m\x1b]0;title\a\u009b\u202e\u2067"
)

// LongName is the longest name, of the widest letters, without a place to break the line.
var LongName = strings.Repeat("m", 63)

// FillHostile creates the tenant [LongName]. Its names are as long as they can be, and every other
// text has [Markup], a long word and, where the API accepts them, [Controls].
func (c *Cluster) FillHostile() *Cluster {
	c.t.Helper()
	ctx, operator := c.t.Context(), c.Client(c.Operator())
	tenant, err := operator.CreateTenant(ctx, api.CreateTenant{Name: LongName})
	c.must(nil, err)
	as := operator.ForTenant(tenant.ID)
	// worst writes the worst text that the API accepts.
	worst := func(write func(text string) (any, error)) {
		c.t.Helper()
		for _, controls := range []string{Controls, "\u202e\u2067", ""} {
			if _, err = write(Markup + controls + LongName + LongName); err == nil {
				return
			}
		}
		c.t.Fatal(err)
	}
	worst(func(text string) (any, error) { return c.grant(as, LongName, "/mnt/"+text) })
	small := api.Requirements{VCPUs: 0.1, MemoryMiB: 16}
	worst(func(text string) (any, error) {
		return as.CreateWorkload(ctx, api.CreateWorkload{
			Name: LongName, Kind: cluster.KindContainer, Image: LongName + "/" + LongName, Requirements: small,
			Environment: map[string]string{LongName: text},
			Options:     cluster.Options{HostMounts: []cluster.HostMount{{Grant: LongName, Subpath: Markup, Target: "/" + Markup}}},
		})
	})
	worst(func(text string) (any, error) {
		return as.CreateWorkload(ctx, api.CreateWorkload{Name: "described", Kind: cluster.KindContainer, Image: "busybox", Requirements: small, Description: text})
	})
	worst(func(text string) (any, error) { // its instance fails, with the text in the reason
		return as.CreateWorkload(ctx, api.CreateWorkload{Name: "failing", Kind: cluster.KindContainer, Image: "busybox", Requirements: small, Entrypoint: []string{text}, Command: []string{"exit", text}})
	})
	key, err := ssh.NewPublicKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public())
	c.must(nil, err)
	worst(func(text string) (any, error) {
		return as.CreateSSHKey(ctx, api.CreateSSHKey{Name: LongName, Key: strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))) + " " + text})
	})
	worst(func(text string) (any, error) {
		return as.CreateInstances(ctx, api.CreateInstances{Workload: LongName, Name: LongName, Labels: map[string]string{LongName: text}})
	})
	c.must(as.CreateVolume(ctx, api.CreateVolume{Name: LongName, SizeMiB: 1}))
	worst(func(text string) (any, error) {
		return as.CreateInstances(ctx, api.CreateInstances{Workload: "failing", Name: "failing", Volumes: []api.InstanceVolume{{Volume: LongName, Target: "/" + text}}})
	})
	worst(func(text string) (any, error) { // it quotes its failing instance in its reason
		return as.PutService(ctx, strings.Repeat("w", cluster.MaxOwnerName), api.PutService{Workload: "failing", Project: LongName, Labels: map[string]string{LongName: text}})
	})
	host := LongName + "." + LongName + ".example"
	c.must(as.CreateDomain(ctx, api.CreateDomain{Name: host}))
	c.must(as.SetRoutes(ctx, strings.Repeat("w", cluster.MaxOwnerName), []cluster.Route{{Host: host, Path: `/"'><x-injected>/` + LongName, Port: 80}}))
	var job api.PutJob
	worst(func(text string) (any, error) {
		job = api.PutJob{Workload: "failing", JobSpec: cluster.JobSpec{Project: LongName, Labels: map[string]string{LongName: text}}}
		return as.PutJob(ctx, LongName[:cluster.MaxOwnerName], job)
	})
	c.runJob(as, LongName[:cluster.MaxOwnerName], job)
	c.storeSource(as, LongName, api.ReportSource{State: cluster.SourceFailed, Reason: Markup + LongName + LongName},
		cluster.SourceFile{Name: "compose.yaml", Content: []byte(Markup + Controls + LongName + LongName)},
		cluster.SourceFile{Name: Markup + LongName, Content: []byte(Markup + Controls)})
	c.must(as.CreateImage(ctx, api.CreateImage{Name: LongName, Bytes: 1 << 20}))
	c.must(as.CreateUser(ctx, api.CreateUser{Name: LongName}))
	c.must(as.CreateAPIKey(ctx, api.CreateAPIKey{Name: LongName}))
	c.must(operator.CreatePool(ctx, api.CreatePool{Name: LongName, Addresses: []string{"203.0.113.0/29"}}))
	c.must(as.CreateExternalIP(ctx, api.CreateExternalIP{Pool: LongName, Instance: LongName}))
	// The audit log records what refused requests name.
	_, _ = as.DeleteInstance(ctx, Markup[:40]+Controls)
	_, _ = c.Anonymous().CreateSession(ctx, api.CreateSession{Name: Markup + Controls + "@" + LongName, Password: "wrong"})
	instances, err := as.Instances(ctx, client.InstanceFilter{})
	c.must(nil, err)
	c.must(as.Wait(ctx, instances, func(i api.Instance, _ bool) (bool, error) { return i.State.Settled() || i.Service != "", nil }, nil))
	c.hostileData(as)
	return c
}
