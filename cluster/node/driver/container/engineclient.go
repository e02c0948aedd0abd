package container

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"

	"github.com/ciaocloud/ciao/cluster"
)

// engineClient provides a client that speaks the engine's API version. The engine may be upgraded
// or downgraded while the launcher runs, and a client cannot renegotiate. Every response names the
// engine's version, so the client is replaced when that changes.
type engineClient struct {
	host      string
	current   atomic.Pointer[client.Client]
	replacing sync.Mutex
	answered  atomic.Bool
}

var errEngineChanged = fmt.Errorf("%w: the Docker Engine has changed its API version", cluster.ErrUnavailable)

// newEngineClient does not call the engine.
func newEngineClient(host string) (*engineClient, error) {
	e := &engineClient{host: cmp.Or(host, os.Getenv(client.EnvOverrideHost), client.DefaultDockerHost)}
	first, err := e.dial("")
	e.current.Store(first)
	return e, err
}

func (e *engineClient) engine() *client.Client { return e.current.Load() }

// ready pings the engine, unless it has already answered, to negotiate the API version.
func (e *engineClient) ready(ctx context.Context) error {
	if e.answered.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, quickCall)
	defer cancel()
	if _, err := e.engine().Ping(ctx); err != nil {
		return classify("connect to the Docker Engine", err)
	}
	e.answered.Store(true)
	return nil
}

// dial creates a client; offered is the engine's newest API version, or empty if unknown.
func (e *engineClient) dial(offered string) (*client.Client, error) {
	version := api.DefaultVersion
	if offered != "" && versions.LessThan(offered, version) {
		version = offered
	}
	// Keep enough idle connections for all parallel calls.
	web := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 2 * DefaultParallel, IdleConnTimeout: time.Minute}, CheckRedirect: client.CheckRedirect}
	keepWeb := func(c *client.Client) error { // the TLS option may have replaced web
		web = c.HTTPClient()
		return client.WithHTTPClient(web)(c)
	}
	made, err := client.NewClientWithOpts(client.WithHTTPClient(web), client.WithTLSClientConfigFromEnv(), keepWeb, client.WithHost(e.host), client.WithVersion(version))
	if err != nil {
		return nil, err
	}
	web.Transport = &versionWatch{next: web.Transport, owner: e, client: made, offered: offered}
	return made, nil
}

// replace swaps stale for a new client, unless another response has already done so.
func (e *engineClient) replace(stale *client.Client, offered string) error {
	e.replacing.Lock()
	defer e.replacing.Unlock()
	if e.engine() != stale {
		return nil
	}
	next, err := e.dial(offered)
	if err != nil {
		return err
	}
	e.current.Store(next)
	return stale.Close() // closes only idle connections
}

// versionWatch is a transport that replaces its client when the engine's API version changes.
type versionWatch struct {
	next    http.RoundTripper
	owner   *engineClient
	client  *client.Client
	offered string
}

func (w *versionWatch) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := w.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	offered := response.Header.Get("Api-Version")
	if offered == "" || offered == w.offered {
		return response, nil
	}
	err = w.owner.replace(w.client, offered)
	// The engine answers an unsupported version with 400, which callers would not retry.
	if err == nil && response.StatusCode == http.StatusBadRequest {
		err = errEngineChanged
	}
	if err != nil {
		response.Body.Close()
		return nil, err
	}
	return response, nil
}
