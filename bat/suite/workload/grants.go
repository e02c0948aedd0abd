package workload

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

var grantedDevice = bat.Test{
	Name:        "GrantedDevice",
	Summary:     "A container gets a node's device only through its own tenant's grant.",
	Description: "The operator grants /dev/zero of one node. Two tenants ask for it under another path.",
	Expected:    "One reads it on that node, and its grant cannot be deleted meanwhile. The other neither sees nor gets it.",
	Run:         useGrantedDevice,
}

var grantedDirectory = bat.Test{
	Name:        "GrantedDirectory",
	Summary:     "A container uses a granted directory in place, and ciao deletes nothing in it.",
	Description: "The operator tries to grant /etc and a missing directory, and grants a new one. A container mounts it twice, and is deleted.",
	Expected:    "The first two are refused. Only the writable mount can be written, and the file outlives the instance and the grant.",
	Run:         useGrantedDirectory,
}

// grant is shared, so that runs of bat can overlap.
func grant(ctx context.Context, tenant *bat.Tenant, node api.Node, r cluster.HostResource) error {
	_, err := tenant.API.CreateGrant(ctx, api.CreateGrant{Name: "granted", Nodes: []string{node.ID}, HostResource: r, Shared: true})
	return err
}

func useGrantedDevice(ctx context.Context, t *bat.T) {
	tenant, other, node := t.Tenant(ctx), t.Tenant(ctx), t.ReadyNode(ctx)
	t.Need(grant(ctx, tenant, node, cluster.HostResource{Device: "/dev/zero"}), "grant /dev/zero")
	workload := t.Cluster.Sleeper("reader")
	workload.Devices = []cluster.Device{{Grant: "granted", Target: "/dev/granted"}}
	reader := tenant.Launch(ctx, workload, "reader")
	if reader.Node != node.ID {
		t.Errorf("the instance is on node %s, and its grant on %s", reader.Node, node.ID)
	}
	said, err := tenant.Shell(ctx, reader, `[ "$(head -c 4 /dev/granted | wc -c)" = 4 ]`)
	t.Need(err, "execute a shell")
	said.Works(t, "read the device")
	if err := tenant.API.DeleteGrant(ctx, "granted"); !errors.Is(err, cluster.ErrConflict) {
		t.Errorf("deleting a grant in use: got %v, want a conflict", err)
	}

	if listed, err := other.API.Grants(ctx); err != nil || len(listed) > 0 {
		t.Errorf("another tenant lists the grants %v: %v", listed, err)
	}
	other.Workload(ctx, t.Cluster.Sleeper("plain")) // it provides the image
	if _, err = other.API.CreateWorkload(ctx, workload); err == nil {
		_, err = other.API.CreateInstances(ctx, api.CreateInstances{Workload: workload.Name})
	}
	if err == nil || !strings.Contains(err.Error(), "granted") {
		t.Errorf("using another tenant's grant: got %v, want a refusal that names it", err)
	}
}

func useGrantedDirectory(ctx context.Context, t *bat.T) {
	directory, unusable := t.BackupDirectory()
	tenant, node := t.Tenant(ctx), t.ReadyNode(ctx)
	for _, refused := range []string{"/etc", "/mnt/" + t.Name("missing")} {
		if err := grant(ctx, tenant, node, cluster.HostResource{Directory: refused}); err == nil || !strings.Contains(err.Error(), refused) {
			t.Fatalf("granting %s: got %v, want a refusal that names it", refused, err)
		}
	}
	if unusable == nil {
		t.Need(os.MkdirAll(directory, 0o755), "create the directory")
		directory, unusable = filepath.EvalSymlinks(directory) // nodes follow no links
	}
	resource := cluster.HostResource{Directory: directory, Writable: true}
	if unusable = cmp.Or(unusable, resource.Validate()); unusable != nil {
		t.NotCheckedf("mounting a granted directory: %v", unusable)
		return
	}
	t.Need(grant(ctx, tenant, node, resource), "grant %s", directory)
	workload := t.Cluster.Sleeper("writer")
	workload.HostMounts = []cluster.HostMount{{Grant: "granted", Subpath: "new", Target: "/new"}, {Grant: "granted", Target: "/all", ReadOnly: true}}
	writer := tenant.Launch(ctx, workload, "writer")
	said, err := tenant.Shell(ctx, writer, "echo film >/new/file && grep -q film /all/new/file && ! touch /all/other")
	t.Need(err, "execute a shell")
	said.Works(t, "write through the writable mount only")
	tenant.Delete(ctx, writer)
	t.Need(tenant.API.DeleteGrant(ctx, "granted"), "delete the grant")
	if text, err := os.ReadFile(filepath.Join(directory, "new", "file")); string(text) != "film\n" {
		t.Errorf("the written file has %q: %v", text, err)
	}
}
