package instance

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/bat"
	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// copyAndForward copies a page into a web server, and fetches it through a forwarded port.
func copyAndForward(ctx context.Context, t *bat.T) {
	tenant, other := t.Tenant(ctx), t.Tenant(ctx)
	tenant.Workload(ctx, t.Cluster.WithBusybox(t.Recipe("site", "exec busybox httpd -f -p 8080 -h /tmp")))
	site := tenant.Await(ctx, tenant.Create(ctx, api.CreateInstances{Workload: "site", Name: "site"}), bat.LaunchTime, bat.In(cluster.Active))[0]
	local, err := os.MkdirTemp("", "bat-cp-")
	t.Need(err, "make a directory")
	defer os.RemoveAll(local)
	page := strings.Repeat("copied\n", 50_000)
	t.Need(os.WriteFile(filepath.Join(local, "page"), []byte(page), 0o644), "write a page")
	if t.Kind == cluster.KindVM {
		t.Ciao(ctx, tenant.ID, "cp", local, "site:/tmp").Refuses(t, "a copy into a virtual machine", 2, "ssh")
		return
	}
	t.Ciao(ctx, tenant.ID, "cp", local, "site:/tmp/pages").Works(t, "cp to an instance")
	t.Ciao(ctx, tenant.ID, "cp", "site:/tmp/pages/page", filepath.Join(local, "back")).Works(t, "cp from an instance")
	if back, err := os.ReadFile(filepath.Join(local, "back")); err != nil || string(back) != page {
		t.Errorf("%d of %d bytes were copied back: %v", len(back), len(page), err)
	}
	if response, err := fetch(ctx, t, tenant.API, site.ID); err != nil || !strings.HasSuffix(response, "\r\n\r\n"+page) {
		t.Errorf("the forwarded port answered %.80q, %v", response, err)
	}
	t.Ciao(ctx, other.ID, "cp", site.ID+":/tmp/pages", "-").Refuses(t, "a copy from another tenant's instance", 3, site.ID)
	t.Ciao(ctx, other.ID, "cp", local, site.ID+":/tmp").Refuses(t, "a copy to another tenant's instance", 3, site.ID)
	if _, err := fetch(ctx, t, other.API, site.ID); !errors.Is(err, cluster.ErrNotFound) {
		t.Errorf("forwarding to another tenant's instance ended with %v", err)
	}
}

// fetch sends a request and a half-close through a forwarded port, and returns the response.
func fetch(ctx context.Context, t *bat.T, c *client.Client, instance string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, t.Cluster.Scale(time.Minute))
	defer cancel()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	t.Need(err, "listen on loopback")
	defer listener.Close()
	user, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	t.Need(err, "connect to loopback")
	defer user.Close()
	accepted, err := listener.AcceptTCP()
	t.Need(err, "accept a connection")
	_, err = io.WriteString(user, "GET /pages/page HTTP/1.0\r\n\r\n")
	t.Need(errors.Join(err, user.CloseWrite()), "send a request")
	forwarded := make(chan error, 1)
	go func() { forwarded <- c.ForwardToInstance(ctx, instance, 8080, accepted) }()
	response, _ := io.ReadAll(user)
	return string(response), <-forwarded
}
