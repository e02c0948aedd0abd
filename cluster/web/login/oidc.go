package login

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
)

// CallbackPath follows web.url in the redirect URI to register with the provider.
const CallbackPath = "/login/oidc/callback"

// A log-in in progress is kept in a cookie of its own, so that several tabs can have one each.
const (
	attemptSuffix = "-oidc-"
	attemptLife   = 15 * time.Minute
	maxAttempts   = 3
)

// discoveryLife is how long a provider's metadata are cached.
const discoveryLife = time.Hour

// Provider is an OpenID Connect provider. It is first contacted at a log-in, so the daemon starts
// while the provider is down.
type Provider struct {
	label, issuer string
	oauth         oauth2.Config // without the endpoints
	http          *http.Client
	known         atomic.Pointer[discovery]
}

type discovery struct {
	oauth    oauth2.Config
	verifier *oidc.IDTokenVerifier
	at       time.Time
}

// NewProvider returns the provider of web.oidc. The secret is empty for a public client.
func NewProvider(settings config.Web, secret string, transport http.RoundTripper) *Provider {
	return &Provider{
		label:  settings.OIDC.Label,
		issuer: settings.OIDC.Issuer,
		oauth:  oauth2.Config{ClientID: settings.OIDC.ClientID, ClientSecret: secret, RedirectURL: settings.URL + CallbackPath, Scopes: settings.OIDC.Scopes},
		http:   &http.Client{Transport: transport, Timeout: callTimeout},
	}
}

func (p *Provider) discover(ctx context.Context) (*discovery, error) {
	if known := p.known.Load(); known != nil && time.Since(known.at) < discoveryLife {
		return known, nil
	}
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, p.http), p.issuer)
	if err != nil {
		return nil, fmt.Errorf("discover web.oidc.issuer: %w", err)
	}
	found := &discovery{oauth: p.oauth, verifier: provider.Verifier(&oidc.Config{ClientID: p.oauth.ClientID}), at: time.Now()}
	found.oauth.Endpoint = provider.Endpoint()
	if p.oauth.ClientSecret == "" {
		found.oauth.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	p.known.Store(found)
	return found, nil
}

// idToken redeems an authorization code. The controller verifies the token again, but cannot know
// the nonce that ties it to this browser.
func (p *Provider) idToken(ctx context.Context, code, verifier, nonce string) (string, error) {
	found, err := p.discover(ctx)
	if err != nil {
		return "", err
	}
	ctx = oidc.ClientContext(ctx, p.http)
	tokens, err := found.oauth.Exchange(ctx, code, oauth2.VerifierOption(verifier))
	if err != nil {
		return "", fmt.Errorf("redeem the code: %w", err)
	}
	raw, _ := tokens.Extra("id_token").(string)
	token, err := found.verifier.Verify(ctx, raw)
	if err != nil {
		return "", fmt.Errorf("verify the ID token: %w", err)
	}
	if token.Nonce != nonce {
		return "", errors.New("the ID token has the nonce of another log-in")
	}
	return raw, nil
}

// beginOIDC is reached by a link: after a form, the policy's form-action would block the redirect.
func (s *Sessions) beginOIDC(w http.ResponseWriter, r *http.Request) {
	next := destination(r.URL.Query().Get("next"))
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	found, err := s.provider.discover(ctx)
	if err != nil {
		s.providerFailed(w, r, next, err)
		return
	}
	kept, cookies := 0, r.Cookies()
	for i := len(cookies) - 1; i >= 0; i-- { // browsers send the oldest first
		if old, is := strings.CutPrefix(cookies[i].Name, s.cookie(attemptSuffix, "", 0).Name); is {
			if kept++; kept >= maxAttempts {
				http.SetCookie(w, s.cookie(attemptSuffix+old, "", 0))
			}
		}
	}
	state, nonce, verifier := rand.Text(), rand.Text(), oauth2.GenerateVerifier()
	attempt := url.Values{"nonce": {nonce}, "verifier": {verifier}, "next": {next}}
	http.SetCookie(w, s.cookie(attemptSuffix+state, attempt.Encode(), attemptLife))
	http.Redirect(w, r, found.oauth.AuthCodeURL(state, oidc.Nonce(nonce), oauth2.S256ChallengeOption(verifier)), http.StatusSeeOther)
}

func (s *Sessions) finishOIDC(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Referrer-Policy", "strict-origin") // the query has the code
	query := r.URL.Query()
	spent := s.cookie(attemptSuffix+query.Get("state"), "", 0)
	cookie, err := r.Cookie(spent.Name)
	if err != nil {
		s.showForm(w, r, http.StatusBadRequest, form{Problem: "This log-in took too long, was already completed, or was not started in this browser. Try again."})
		return
	}
	http.SetCookie(w, spent)
	attempt, _ := url.ParseQuery(cookie.Value) // a damaged one fails the checks below
	next := attempt.Get("next")
	if code := query.Get("error"); code != "" {
		reason := fmt.Sprintf("%.200s", cmp.Or(query.Get("error_description"), code))
		s.showForm(w, r, http.StatusForbidden, form{Next: next, Problem: sentence("the log-in provider refused: " + reason)})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
	defer cancel()
	token, err := s.provider.idToken(ctx, query.Get("code"), attempt.Get("verifier"), attempt.Get("nonce"))
	if err != nil {
		s.providerFailed(w, r, next, err)
	} else if err := s.start(w, r, api.CreateSession{IDToken: token}, next); err != nil {
		status, problem := s.explain(r, err)
		s.showForm(w, r, status, form{Next: next, Problem: problem})
	}
}

func (s *Sessions) providerFailed(w http.ResponseWriter, r *http.Request, next string, err error) {
	s.logger.Warn("OIDC log-in failed", "issuer", s.provider.issuer, "error", fmt.Sprintf("%.500v", err))
	s.showForm(w, r, http.StatusBadGateway, form{
		Next:    next,
		Problem: "The log-in provider did not answer as expected. Try again; an operator finds the cause in the web daemon's log.",
	})
}
