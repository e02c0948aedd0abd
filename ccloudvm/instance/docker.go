package instance

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/ccloudvm/supervisor"
	"github.com/ciaocloud/ciao/internal/wait"
)

// DockerHost returns the value of DOCKER_HOST for an instance, once its engine answers there.
func (m *Manager) DockerHost(ctx context.Context, name string) (string, error) {
	client, err := m.EnterSSH(ctx, name)
	if err != nil {
		return "", err
	}
	defer client.Close()
	limited, cancel := context.WithTimeout(ctx, state.DockerLimit)
	defer cancel()
	engine, err := client.DialUnix(limited, state.DockerInGuest)
	if err != nil {
		return "", &ccloudvm.Error{Class: ccloudvm.ErrState, Cause: err, Text: name +
			" has no Docker Engine that its user can reach: run `ccloudvm create docker`, or `ccloudvm create ciao` for a cluster"}
	}
	engine.Close()
	socket := m.Layout.Socket(name, state.DockerSocket)
	for !dockerAnswers(limited, socket) {
		if wait.Sleep(limited, supervisor.FirstRetry) == nil {
			continue
		}
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		// The supervisor is older or dead, or logged in before the user joined the group docker.
		return "", forwarderError(name, fmt.Errorf("the Docker Engine of %s does not answer through its supervisor", name))
	}
	return "unix://" + socket, nil
}

func dockerAnswers(ctx context.Context, socket string) bool {
	transport := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker/_ping", nil) // the URL is valid
	response, err := transport.RoundTrip(request)
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}
