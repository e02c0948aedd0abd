// Package connpool keeps the clients of `ciao shell` connected between its commands.
package connpool

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
)

// maxConnections bounds the clients that a pool keeps.
const maxConnections = 8

// Pool keeps a client for each credential. The zero value is empty. It is not safe for concurrent
// use.
type Pool map[Credential]*client.Client

// Credential identifies a connection. It changes when a login file is replaced.
type Credential struct {
	config client.Config
	files  string
}

// CredentialOf returns the credential of a configuration.
func CredentialOf(config client.Config) Credential {
	config.Tenant, config.Operator, config.Learned = "", false, ""
	c := Credential{config: config}
	for _, name := range []string{config.Certificate, config.CA} {
		if info, err := os.Stat(name); err == nil {
			c.files += fmt.Sprintln(info.Size(), info.ModTime())
		}
	}
	return c
}

// Borrow returns a client that the caller may close without closing its connection.
func (c *Pool) Borrow(config client.Config) (*client.Client, error) {
	key := CredentialOf(config)
	if (*c)[key] == nil {
		opened, err := client.New(config)
		if err != nil {
			return nil, err
		}
		if len(*c) == 0 || len(*c) == maxConnections {
			c.Close()
		}
		(*c)[key] = opened
	}
	return (*c)[key].Borrow().ForTenant(config.Tenant), nil
}

// Close closes all connections. The pool stays usable.
func (c *Pool) Close() {
	for _, open := range *c {
		open.Close()
	}
	*c = Pool{}
}

// CloseAfter drops the connections after an error that a dead one would cause.
func (c *Pool) CloseAfter(err error) {
	if errors.Is(err, cluster.ErrUnavailable) || errors.Is(err, cluster.ErrTimeout) || errors.Is(err, context.Canceled) {
		c.Close()
	}
}
