package user

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Filter limits who may log in with OIDC before having had a role. Every condition that is set must
// hold, so the zero value admits everybody.
type Filter struct {
	Domains []string            // of the verified e-mail address
	Claims  map[string][]string // accepted values, by the claim's name
}

// check returns why an identity is refused. It does not tell strangers the accepted values.
func (f Filter) check(who identity) error {
	refuse := func(why string) error {
		return denied("this account may not join the cluster, because %s; use another account, or ask an operator to check web.oidc.new_users", why)
	}
	if _, byAddress := f.Claims["email"]; (byAddress || len(f.Domains) > 0) && who.verifiedEmail() == "" {
		return refuse("the identity provider has not verified its e-mail address")
	}
	email := who.verifiedEmail()
	inDomain := func(domain string) bool { return strings.HasSuffix(email, "@"+strings.Map(lowerASCII, domain)) }
	if len(f.Domains) > 0 && !slices.ContainsFunc(f.Domains, inDomain) {
		return refuse("its e-mail address is in another domain")
	}
	var claims map[string]any
	decoder := json.NewDecoder(bytes.NewReader(who.claims))
	decoder.UseNumber()         // so that a long number keeps its digits
	_ = decoder.Decode(&claims) // they were verified, and without them nothing matches
	for _, name := range slices.Sorted(maps.Keys(f.Claims)) {
		if !accepted(claimAt(claims, name), f.Claims[name]) {
			return refuse("its claim " + name + " is missing or has no accepted value")
		}
	}
	return nil
}

// claimAt returns the claim with a name, which may be a URL, or else the one at a path such as
// realm_access.roles.
func claimAt(claims map[string]any, name string) any {
	if value, ok := claims[name]; ok {
		return value
	}
	head, rest, _ := strings.Cut(name, ".")
	if inner, ok := claims[head].(map[string]any); ok {
		return claimAt(inner, rest)
	}
	return nil
}

// accepted reports whether a claim, or any element of it, is one of the values.
func accepted(claim any, values []string) bool {
	switch claim := claim.(type) {
	case []any:
		return slices.ContainsFunc(claim, func(element any) bool { return accepted(element, values) })
	case string, bool, json.Number:
		return slices.Contains(values, fmt.Sprint(claim))
	}
	return false
}
