// Package client is the typed client of ciao's HTTP interface (package api).
//
// [Lookup] finds the cluster as the ciao command does, from flags, variables and saved contexts.
//
// Every error has a class of package cluster and says what to do next. Every call has a deadline,
// the context's or the client's own. Watch reconnects by itself, and reports a resync when changes
// may have been missed.
//
// A client learns the addresses of all controllers from their responses, and turns to another when
// one fails. It never repeats a change that may have taken effect.
package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
)

const (
	defaultTimeout = 60 * time.Second // of a call
	dialTimeout    = 10 * time.Second // of a TCP connect
	idleTimeout    = 90 * time.Second // of a connection
	maxAnswer      = 256 << 20

	// handshakeTimeout is the timeout for the TLS handshake. It is longer than dialTimeout,
	// because a port forwarded to a VM accepts connections even if the VM is too busy to respond.
	handshakeTimeout = 30 * time.Second
)

// Client calls the controllers of one cluster. It is safe for concurrent use.
type Client struct {
	config Config
	book   *addressBook
	http   *http.Client
	tenant string
	seen   *seen // of a guarded client

	renewal *renewal

	purging  bool
	onUndo   *func(api.Undo)  // may be nil; the pointer keeps Client comparable
	onExpiry *func(time.Time) // likewise

	bearer    string // a session's token or an API key
	forwarded string // address of the browser that requests are made for
	borrowed  bool   // another client owns the connections
}

// New returns a client. It sends nothing before the first call.
func New(config Config) (*Client, error) {
	if err := config.complete(); err != nil {
		return nil, err
	}
	secure, err := config.TLS()
	if err != nil {
		return nil, err
	}
	return newClient(config, secure)
}

func newClient(config Config, secure *tls.Config) (*Client, error) {
	book, err := newAddressBook(config)
	if err != nil {
		return nil, err
	}
	book.save = rememberIn(config)
	// A controller never redirects.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &Client{
		config:  config,
		book:    book,
		http:    &http.Client{Transport: newFailover(book, secure), CheckRedirect: stay},
		tenant:  config.Tenant,
		bearer:  config.APIKey,
		renewal: &renewal{},
	}, nil
}

// Address returns the host:port of the controller that answered last, or that is tried first.
func (c *Client) Address() string { return c.Addresses()[0] }

// Addresses returns the host:port of all controllers that the client knows, in the order in which
// it tries them.
func (c *Client) Addresses() []string { return c.book.all() }

// ServerChain returns the API's verified certificate first, and the CA that it leads to last.
func (c *Client) ServerChain(ctx context.Context) ([]*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	response, err := c.send(ctx, http.MethodGet, "tenants", values("limit", "1"), nil)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return response.TLS.VerifiedChains[0], nil
}

// ForTenant is the same client acting for another tenant; empty is the certificate's own, or all
// for an operator.
func (c *Client) ForTenant(tenant string) *Client {
	other := *c
	other.tenant = tenant
	return &other
}

// ActsFor is the id or name of the tenant that the client was told to act for, if any.
func (c *Client) ActsFor() string { return c.tenant }

// Borrow returns the same client with a Close that does nothing, so that its connections stay open
// for the next borrower.
func (c *Client) Borrow() *Client {
	other := *c
	other.borrowed = true
	return &other
}

// WithTransport returns the same client with another way to send its requests, for example to a
// server in this process. The transport replaces the client's TLS settings and its failover.
func (c *Client) WithTransport(transport http.RoundTripper) *Client {
	other := *c
	other.http = &http.Client{Transport: transport, CheckRedirect: c.http.CheckRedirect}
	return &other
}

// Close closes idle connections.
func (c *Client) Close() {
	if c.borrowed {
		return
	}
	c.http.CloseIdleConnections()
}

// call sends one request and decodes the answer into answer, which may be nil.
func (c *Client) call(ctx context.Context, method, path string, query url.Values, body, answer any) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	response, err := c.send(ctx, method, path, query, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if answer == nil {
		return nil
	}
	err = c.decode(response, answer)
	// The context ended while the response was being read.
	if err != nil && ctx.Err() != nil {
		err = c.unreachable(ctx, ctx.Err())
	}
	return outcomeUnknown(ctx, method, err)
}

func (c *Client) decode(response *http.Response, answer any) error {
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswer)).Decode(answer); err != nil {
		return c.unusable(err)
	}
	return nil
}

// send returns an answer that is not an error; the caller closes its body.
func (c *Client) send(ctx context.Context, method, path string, query url.Values, body any) (*http.Response, error) {
	request, err := c.request(ctx, method, path, query, body)
	if err != nil {
		return nil, err
	}
	return c.do(request)
}

func (c *Client) do(request *http.Request) (*http.Response, error) {
	c.seen.guard(request)
	var sent atomic.Bool
	trace := &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }}
	response, err := c.http.Do(request.WithContext(httptrace.WithClientTrace(request.Context(), trace)))
	if err != nil && sent.Load() {
		return nil, outcomeUnknown(request.Context(), request.Method, c.unreachable(request.Context(), err))
	}
	if err != nil {
		return nil, c.unreachable(request.Context(), err)
	}
	c.renewal.follow(request.Context(), c.config, response)
	if response.StatusCode < 300 {
		c.seen.note(response)
		c.noteUndos(response)
		c.noteExpiry(response)
		return response, nil
	}
	defer response.Body.Close()
	return nil, c.refused(response.Request.Context(), response)
}

func (c *Client) request(ctx context.Context, method, path string, query url.Values, body any) (*http.Request, error) {
	// These would name another resource (RFC 3986, section 5.2.4): deleting instance "." must not
	// delete all.
	for segment := range strings.SplitSeq(path, "/") {
		if segment == "" || segment == "." || segment == ".." {
			return nil, failed(cluster.ErrNotFound, "%q: not found: it is not a name", segment)
		}
	}
	var reader io.Reader
	if body != nil {
		data, err := json.Marshal(body)
		if err != nil {
			return nil, fmt.Errorf("encode the request: %w", err)
		}
		reader = bytes.NewReader(data)
	}
	target := c.book.given[0].JoinPath(api.Version, path) // the transport chooses the address
	if query == nil {
		query = url.Values{}
	}
	if c.tenant != "" {
		query.Set("tenant", c.tenant)
	}
	if c.purging && method == http.MethodDelete {
		query.Set("purge", "true")
	}
	target.RawQuery = query.Encode()
	request, err := http.NewRequestWithContext(ctx, method, target.String(), reader)
	if err != nil {
		return nil, fmt.Errorf("make the request: %w", err)
	}
	request.Header.Set("Accept", "application/json, application/problem+json, text/event-stream")
	c.authorize(request.Header)
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
		request.Header.Set(api.KnowsRouteOptionsHeader, "true")
	}
	return request, nil
}

// get fetches one thing.
func get[T any](ctx context.Context, c *Client, path string, query url.Values) (T, error) {
	var answer T
	err := c.call(ctx, http.MethodGet, path, query, nil, &answer)
	return answer, err
}

// exchange sends a body and returns the answer.
func exchange[T any](ctx context.Context, c *Client, method, path string, query url.Values, body any) (T, error) {
	var answer T
	err := c.call(ctx, method, path, query, body, &answer)
	return answer, err
}

// all follows the pages of a list to its end.
func all[T any](ctx context.Context, c *Client, path string, query url.Values) ([]T, error) {
	items := []T{}
	if query == nil {
		query = url.Values{}
	}
	for {
		page, err := get[api.List[T]](ctx, c, path, query)
		if err != nil {
			return nil, err
		}
		items = append(items, page.Items...)
		if page.Next == "" {
			return items, nil
		}
		query.Set("after", page.Next)
	}
}

func values(pairs ...string) url.Values {
	query := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			query.Set(pairs[i], pairs[i+1])
		}
	}
	return query
}
