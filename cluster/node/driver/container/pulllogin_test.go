package container_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"
	engineregistry "github.com/docker/docker/api/types/registry"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive"
	"github.com/ciaocloud/ciao/cluster/internal/imagearchive/archivetest"
	"github.com/ciaocloud/ciao/cluster/node/driver"
	"github.com/ciaocloud/ciao/cluster/node/driver/container"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
)

// puller is a tenant on a node.
type puller struct {
	*testing.T
	driver   *container.Driver
	instance driver.Instance
}

func newPuller(t *testing.T, n *node, tenant, password string) puller {
	p := puller{t, n.driver, n.instance(t, untilStopped)}
	p.instance.Tenant = tenant
	return p.with(password)
}

func (p puller) with(password string) puller {
	p.instance.Login = func(context.Context) (*cluster.Credentials, error) {
		if password == "" {
			return nil, nil
		}
		return &cluster.Credentials{User: registrytest.User, Password: password}, nil
	}
	return p
}

// create creates and deletes a container.
func (p puller) create(name string, policy cluster.PullPolicy) error {
	p.instance.Spec.Image, p.instance.Spec.Pull = name, policy
	defer func() { require.NoError(p, p.driver.Delete(p.Context(), p.instance.ID)) }()
	return p.driver.Create(p.Context(), p.instance, nil)
}

func (p puller) lacks(policy cluster.PullPolicy, says string, names ...string) {
	p.Helper()
	for _, name := range names {
		if err := p.create(name, policy); !errors.Is(err, cluster.ErrNotFound) || !strings.Contains(err.Error(), says) {
			p.Errorf("%s with pull: %s got %v, want not found and %q", name, policy, err, says)
		} else if cause := cluster.CauseOf(err); (cause == cluster.CauseLogin) != strings.Contains(err.Error(), "ciao create login") {
			p.Errorf("%v has the cause %q", err, cause)
		}
	}
}

// pushUnique pushes an image that no engine has. It returns the names that registries resolve, and
// the ids that only an engine does.
func pushUnique(t *testing.T, r *registrytest.Registry, name string) (names, ids []string) {
	layer := archivetest.Files{"secret": []byte(random(8))}.Tar(t)
	config, _ := json.Marshal(map[string]any{
		"architecture": "amd64", "os": "linux", "config": map[string]any{},
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{registrytest.Digest(layer)}},
	})
	pushed, other := r.Push(t, name+":1", config, layer), r.Push(t, name+":other", config, layer)
	return []string{pushed.Reference, r.Host + "/" + name + "@" + pushed.Digest, pushed.Reference + "@" + pushed.Digest, other.Reference},
		[]string{pushed.ID, pushed.ID[7:], pushed.ID[7:19], pushed.Digest}
}

// diesAfterPull returns a driver of the node that never hears from the engine after a pull.
func diesAfterPull(t *testing.T, n *node) *container.Driver {
	return n.behind(t, func(w http.ResponseWriter, q *http.Request, engine http.Handler) {
		if strings.HasSuffix(q.URL.Path, "/tag") {
			panic(http.ErrAbortHandler)
		}
		engine.ServeHTTP(w, q)
	})
}

func TestLoginGivesOnlyItsTenantTheImage(t *testing.T) {
	require.Docker(t)
	r, n, otherCluster := registrytest.Start(t), newNode(t, ""), newNode(t, "")
	names, ids := pushUnique(t, r, "shop/app")
	blue, green, stranger := newPuller(t, n, "blue", registrytest.Password), newPuller(t, n, "green", ""), newPuller(t, otherCluster, "blue", "")
	command := cluster.LoginCommand(r.Host)
	hidden := func() {
		t.Helper()
		green.lacks(cluster.PullMissing, "store a login with "+command, names...)
		green.with("not the password").lacks(cluster.PullMissing, "replace the login with "+command, names[:2]...)
		green.lacks(cluster.PullNever, "does not have it", append(names, ids...)...)
		stranger.lacks(cluster.PullMissing, command, names[:2]...)
	}

	dying := blue
	dying.driver = diesAfterPull(t, n)
	if err := dying.create(names[0], cluster.PullMissing); err == nil {
		t.Fatal("the pull was not interrupted")
	}
	_, err := n.engine.ImageInspect(t.Context(), names[1])
	require.NoError(t, err)
	hidden()

	for _, name := range names {
		require.NoError(t, blue.create(name, cluster.PullMissing))
	}
	hidden()

	r.SetDown(true)
	blue.driver, green.driver = n.open(t), n.open(t) // as after a restart of the launcher
	for _, policy := range []cluster.PullPolicy{cluster.PullMissing, cluster.PullNever, cluster.PullNewer} {
		require.NoError(t, blue.with("").create(names[0], policy))
	}
	if err := green.create(names[1], cluster.PullMissing); !errors.Is(err, cluster.ErrUnavailable) {
		t.Errorf("while the registry is down, another tenant got %v", err)
	}
	r.SetDown(false)

	// An operator's pull shares the image, and a tenant's pull of the moved tag leaves it alone.
	login, _ := engineregistry.EncodeAuthConfig(engineregistry.AuthConfig{Username: registrytest.User, Password: registrytest.Password})
	stream, err := n.engine.ImagePull(t.Context(), names[0], image.PullOptions{RegistryAuth: login})
	require.NoError(t, err)
	io.Copy(io.Discard, stream)
	stream.Close()
	t.Cleanup(func() { n.engine.ImageRemove(context.Background(), names[0], image.RemoveOptions{}) })
	moved, movedIDs := pushUnique(t, r, "shop/app")
	require.NoError(t, blue.create(moved[0], cluster.PullAlways))
	require.NoError(t, green.create(names[0], cluster.PullNever))
	green.lacks(cluster.PullNever, "does not have it", moved[1], movedIDs[0])

	require.NoError(t, n.driver.Clean(t.Context()))
	own := "ciao-private/" + n.config.Cluster
	left, err := n.engine.ImageList(t.Context(), image.ListOptions{Filters: filters.NewArgs(filters.Arg("reference", own), filters.Arg("reference", own+"/*"))})
	if _, missing := n.engine.ImageInspect(t.Context(), movedIDs[0]); err != nil || len(left) > 0 || missing == nil {
		t.Errorf("after Clean the engine has %v (%v), and of the private image says %v", left, err, missing)
	}
}

// A registry such as Docker Hub refuses a wrong password even for a public image.
func TestPublicImagesNeedNoLogin(t *testing.T) {
	require.Docker(t)
	r, n := newRegistry(t), newNode(t, "")
	const password = "an expired password"
	serve := r.server.Config.Handler
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		_, given, _ := q.BasicAuth()
		switch {
		case q.URL.Path == "/token" && given == "":
			io.WriteString(w, `{"token":"anonymous"}`)
		case q.Header.Get("Authorization") == "Bearer anonymous" && !strings.Contains(q.URL.Path, "private"):
			serve.ServeHTTP(w, q)
		default:
			w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+q.Host+`/token"`)
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprintf(w, `{"errors":[{"code":"UNAUTHORIZED","message":"%s is wrong"}]}`, given)
		}
	}))
	t.Cleanup(front.Close)
	host := front.Listener.Addr().String()
	expired, undelivered, errOutage := newPuller(t, n, "blue", password), newPuller(t, n, "green", ""), errors.New("no controller")
	undelivered.instance.Login = func(context.Context) (*cluster.Credentials, error) { return nil, errOutage }
	t.Cleanup(func() { n.engine.ImageRemove(context.Background(), host+"/public:1", image.RemoveOptions{}) })
	require.NoError(t, expired.create(host+"/public:1", cluster.PullAlways))
	require.NoError(t, undelivered.create(host+"/public:1", cluster.PullAlways))
	if err := undelivered.create(host+"/private:1", cluster.PullMissing); !errors.Is(err, errOutage) {
		t.Errorf("without a controller, a private image gave %v", err)
	}
	if err := expired.create(host+"/private:1", cluster.PullMissing); err == nil || strings.Contains(err.Error(), password) {
		t.Errorf("a registry that quotes the password gave %v", err)
	}
}

func TestAnonymousPullDoesNotShareAPrivateImage(t *testing.T) {
	require.Docker(t)
	closed, open, n := registrytest.Start(t), newRegistry(t), newNode(t, "")
	private, host := closed.Push(t, "shop/app:1", open.config, open.blobs[open.layer]), open.server.Listener.Addr().String()
	blue, green, red := newPuller(t, n, "blue", registrytest.Password), newPuller(t, n, "green", ""), newPuller(t, n, "red", "")
	require.NoError(t, blue.create(private.Reference, cluster.PullMissing))
	require.NoError(t, green.create(host+"/copy:1", cluster.PullMissing))
	require.NoError(t, green.create(host+"/copy:1", cluster.PullNever))
	red.lacks(cluster.PullNever, "does not have it", host+"/copy:1", private.Reference, private.ID, private.ID[7:19])
}

// A build stays usable through a registry to which its builder has pushed it.
func TestPushedBuildIsPulled(t *testing.T) {
	require.Docker(t)
	open, n := newLabelledRegistry(t, map[string]string{imagearchive.BuildLabel: "shop-web"}), newNode(t, "")
	name := open.server.Listener.Addr().String() + "/pushed:1"
	t.Cleanup(func() { n.engine.ImageRemove(context.Background(), name, image.RemoveOptions{}) })
	green, red := newPuller(t, n, "green", ""), newPuller(t, n, "red", "")
	require.NoError(t, green.create(name, cluster.PullMissing))
	red.lacks(cluster.PullNever, "does not have it", name)
	require.NoError(t, red.create(name, cluster.PullMissing))
}
