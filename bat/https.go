package bat

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/ciaocloud/ciao/cluster/api"
)

// maxBody bounds what is read of an answer, in bytes.
const maxBody = 16 << 20

// Answer is a raw HTTP response.
type Answer struct {
	Status      int
	ContentType string
	Body        []byte
}

// Ask sends a request as it is, without the typed client. identity may be nil: then there is no
// client certificate.
func (t *T) Ask(ctx context.Context, identity *tls.Certificate, method, path, body string) Answer {
	ctx, cancel := context.WithTimeout(ctx, t.Cluster.Scale(AnswerTime))
	defer cancel()
	answer, err := t.Cluster.ask(ctx, identity, method, path, body)
	t.Need(err, "%s %s", method, path)
	t.Logf("%s %s → %d", method, path, answer.Status)
	return answer
}

func (c *Cluster) ask(ctx context.Context, identity *tls.Certificate, method, path, body string) (Answer, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.url(path), strings.NewReader(body))
	if err != nil {
		return Answer{}, err
	}
	if body != "" {
		request.Header.Set("Content-Type", "application/json")
	}
	config, err := c.As(User{}).TLS()
	if err != nil {
		return Answer{}, err
	}
	if identity != nil {
		config.Certificates = []tls.Certificate{*identity}
	}
	caller := &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}}
	defer caller.CloseIdleConnections()
	response, err := caller.Do(request)
	if err != nil {
		return Answer{}, err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	return Answer{response.StatusCode, response.Header.Get("Content-Type"), data}, err
}

// Identity returns a user's certificate with its key.
func (t *T) Identity(user User) *tls.Certificate {
	pair, err := user.keyPair()
	t.Need(err, "read a certificate")
	return pair
}

// url is the address of a path at the controller that answered the operator last.
func (c *Cluster) url(path string) string { return "https://" + c.Operator.Address() + path }

// Host is the controller's host without its port.
func (c *Cluster) Host() string {
	base, err := url.Parse(c.url("/"))
	if err != nil {
		return ""
	}
	return base.Hostname()
}

// Problem checks that the answer is problem details (RFC 9457) with a status and a code.
func (a Answer) Problem(t *T, what string, status int, code string) api.Problem {
	var problem api.Problem
	if a.ContentType != "application/problem+json" {
		t.Errorf("%s: content type %q, expected application/problem+json", what, a.ContentType)
	}
	if err := json.Unmarshal(a.Body, &problem); err != nil {
		t.Errorf("%s: the body is not JSON: %v", what, err)
	}
	if a.Status != status || problem.Status != status || problem.Code != code {
		t.Errorf("%s: status %d and in the body %d %q, expected %d %q: %s", what, a.Status, problem.Status, problem.Code, status, code, problem.Detail)
	}
	if problem.Detail == "" {
		t.Errorf("%s: the problem has no detail", what)
	}
	return problem
}
