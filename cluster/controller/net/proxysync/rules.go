package proxysync

import (
	"cmp"
	"errors"
	"net/url"
	"slices"

	"github.com/ciaocloud/ciao/cluster/controller/net/route"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/ingress/routing"
)

// rulesOf returns a route's rules, and adds the passwords and the authorizer that they need.
func (all routes) rulesOf(view store.Reader, r route.Resolved, keys *keyring) routing.Rules {
	rules := routing.Rules{Headers: r.Headers, StripPrefix: r.StripPrefix, Password: r.Password}
	if r.RateLimit != nil {
		rules.RateLimit = new(r.RateLimit.WithDefaults())
	}
	var noUsers, noAuthorizer error
	if r.Password != "" {
		noUsers = all.addUsers(view, r, keys)
	}
	if r.ForwardAuth != nil {
		rules.Auth, noAuthorizer = all.addAuthorizer(view, r)
	}
	if err := cmp.Or(noUsers, noAuthorizer); err != nil {
		rules.Closed = err.Error()
	}
	return rules
}

func (all routes) addUsers(view store.Reader, r route.Resolved, keys *keyring) error {
	all.secrets[secretName{r.Service.Tenant, r.Password}] = true
	switch {
	case all.sites[r.Service.Subnet].Passwords[r.Password] != nil:
		return nil
	case keys.keys == nil:
		return errors.New("the controller cannot decrypt secrets")
	}
	hashes, err := r.Users(view, keys.keys)
	if err != nil {
		return err
	}
	all.edit(view, r.Service, func(site *routing.Site) {
		if site.Passwords == nil {
			site.Passwords = map[string]map[string]string{}
		}
		site.Passwords[r.Password] = hashes
	})
	return nil
}

// addAuthorizer also returns an Auth with an error, so that its headers stay reserved.
func (all routes) addAuthorizer(view store.Reader, r route.Resolved) (*routing.Auth, error) {
	all.asking[r.Service.Tenant] = true
	_, port, uri := r.ForwardAuth.Endpoint()
	auth := &routing.Auth{URI: uri, CopyHeaders: r.ForwardAuth.CopyHeaders}
	s, missing := r.Authorizer(view)
	u, malformed := url.Parse(r.ForwardAuth.URL)
	if err := cmp.Or(missing, malformed); err != nil {
		return auth, err
	}
	auth.Service, auth.Host = s.ID, u.Host
	all.services[s.ID], all.linked[s.Subnet] = s.Subnet, true
	all.edit(view, &s, func(site *routing.Site) {
		if !slices.ContainsFunc(site.Authorizers, func(known routing.Route) bool { return known.Service == s.ID && known.Host == u.Host }) {
			site.Authorizers = append(site.Authorizers, routing.Route{Host: u.Host, Service: s.ID, Port: uint16(port)})
		}
	})
	return auth, nil
}
