package compose

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// maxRule bounds the length of a rule, and thereby its depth.
const maxRule = 4096

var (
	ruleToken = lazyregexp.New("`[^`]*`|\"[^\"\\\\]*\"|\\w+|&&|\\|\\||\\S")

	errRuleSyntax = errors.New("is not made of Host, PathPrefix, && and ||")
)

// parseRule returns the canonical routes that match the same requests as a rule of Traefik.
func parseRule(text string) ([]cluster.Route, error) {
	if len(text) > maxRule {
		return nil, fmt.Errorf("has more than %d bytes", maxRule)
	}
	p := &ruleParser{ruleToken.FindAllString(text, -1)}
	routes, err := p.or()
	if err == nil && len(p.tokens) > 0 {
		err = errRuleSyntax
	}
	if err != nil {
		return nil, err
	}
	for _, r := range routes {
		if r.Host == "" {
			return nil, errors.New("matches every host, and a route needs a Host")
		}
	}
	return cluster.CanonicalRoutes(routes), nil
}

// ruleParser turns an expression into alternatives, each with at most one host and one path.
type ruleParser struct{ tokens []string }

func (p *ruleParser) next() (token string) {
	if len(p.tokens) > 0 {
		token, p.tokens = p.tokens[0], p.tokens[1:]
	}
	return token
}

func (p *ruleParser) accept(token string) bool {
	return len(p.tokens) > 0 && p.tokens[0] == token && p.next() != ""
}

func (p *ruleParser) or() (all []cluster.Route, err error) {
	for more := true; more; more = p.accept("||") {
		some, err := p.and()
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

func (p *ruleParser) and() ([]cluster.Route, error) {
	all := []cluster.Route{{}}
	for more := true; more; more = p.accept("&&") {
		some, err := p.operand()
		if err != nil {
			return nil, err
		}
		if len(all)*len(some) > cluster.MaxServiceRoutes {
			return nil, fmt.Errorf("makes more than %d routes", cluster.MaxServiceRoutes)
		}
		var both []cluster.Route
		for _, a := range all {
			for _, b := range some {
				if a.Host != "" && b.Host != "" || a.Path != "" && b.Path != "" {
					return nil, errors.New("requires two hosts or two paths at once")
				}
				both = append(both, cluster.Route{Host: cmp.Or(a.Host, b.Host), Path: cmp.Or(a.Path, b.Path)})
			}
		}
		all = both
	}
	return all, nil
}

// operand reads a matcher, or an expression in parentheses. In Traefik 2, a matcher takes several
// alternatives.
func (p *ruleParser) operand() (all []cluster.Route, err error) {
	if p.accept("(") {
		if all, err = p.or(); err == nil && !p.accept(")") {
			err = errRuleSyntax
		}
		return all, err
	}
	matcher := strings.ToLower(p.next())
	if matcher != "host" && matcher != "pathprefix" || !p.accept("(") {
		return nil, errRuleSyntax
	}
	for more := true; more; more = p.accept(",") {
		quoted := p.next()
		if len(quoted) < 2 || !hasPrefix(quoted, "`", `"`) {
			return nil, errRuleSyntax
		}
		value := quoted[1 : len(quoted)-1]
		switch _, err := cluster.CanonicalHost(value); {
		case matcher == "host" && err != nil:
			return nil, fmt.Errorf("has %.100q, which %w", value, err)
		case matcher == "host":
			all = append(all, cluster.Route{Host: value})
		case !strings.HasPrefix(value, "/") || strings.Contains(value, "{"):
			return nil, fmt.Errorf("has %.100q, which is not a plain path", value)
		default:
			all = append(all, cluster.Route{Path: value})
		}
	}
	if !p.accept(")") {
		return nil, errRuleSyntax
	}
	return all, nil
}
