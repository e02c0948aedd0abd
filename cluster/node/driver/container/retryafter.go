package container

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"time"

	"github.com/distribution/reference"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

const (
	retryAfterLimit = 3 * time.Second // for the whole question
	maxToken        = 64 << 10
)

// registryClient follows no redirects, so it talks only to hosts that the engine would talk to.
var registryClient = &http.Client{
	Transport:     &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: maxToken},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// retryAfter asks a registry whether it wants a pause before an image is pulled, because the engine
// drops the header Retry-After. It is 0 if the registry wants none or cannot be asked. The engine
// is never bypassed: behind its proxy or its mirrors nothing is asked.
func (s *imageStore) retryAfter(name string) time.Duration {
	ctx, cancel := context.WithTimeout(s.life, retryAfterLimit)
	defer cancel()
	named, err := reference.ParseDockerRef(name)
	if err != nil {
		return 0
	}
	info, err := s.engine().Info(ctx)
	if err != nil || info.HTTPProxy != "" || info.HTTPSProxy != "" || info.RegistryConfig == nil {
		return 0
	}
	manifest := url.URL{Scheme: "https", Host: reference.Domain(named), Path: "/v2/" + reference.Path(named) + "/manifests/"}
	switch named := named.(type) {
	case reference.Digested:
		manifest.Path += named.Digest().String()
	case reference.Tagged:
		manifest.Path += named.Tag()
	}
	index := info.RegistryConfig.IndexConfigs[manifest.Host]
	if manifest.Host == hubDomain {
		if manifest.Host = hubHost; len(info.RegistryConfig.Mirrors) > 0 {
			return 0
		}
	}
	answer, err := askRegistry(ctx, manifest)
	address, _ := netip.ParseAddr(manifest.Hostname())
	insecure := index != nil && !index.Secure || address.IsLoopback() || manifest.Hostname() == "localhost"
	if errors.Is(err, http.ErrSchemeMismatch) && insecure {
		manifest.Scheme = "http"
		answer, err = askRegistry(ctx, manifest)
	}
	if err != nil || answer.StatusCode != http.StatusTooManyRequests && answer.StatusCode < http.StatusInternalServerError {
		return 0
	}
	return parseRetryAfter(answer.Header.Get("Retry-After"))
}

var challengeParameter = lazyregexp.New(`(realm|service|scope)="([^"]*)"`)

// askRegistry sends HEAD for a manifest, with an anonymous token if the registry wants one. The
// body of the answer is closed.
func askRegistry(ctx context.Context, manifest url.URL) (*http.Response, error) {
	answer, _, err := registryCall(ctx, http.MethodHead, manifest.String(), "")
	if err != nil || answer.StatusCode != http.StatusUnauthorized {
		return answer, err
	}
	query := url.Values{}
	for _, found := range challengeParameter.FindAllStringSubmatch(answer.Header.Get("WWW-Authenticate"), -1) {
		query.Set(found[1], found[2])
	}
	realm, err := url.Parse(query.Get("realm"))
	if err != nil || realm.Scheme != manifest.Scheme {
		return answer, nil
	}
	query.Del("realm")
	realm.RawQuery = query.Encode()
	answer, body, err := registryCall(ctx, http.MethodGet, realm.String(), "")
	var granted struct {
		Token       string `json:"token"`
		AccessToken string `json:"access_token"`
	}
	if err != nil || answer.StatusCode != http.StatusOK || json.Unmarshal(body, &granted) != nil {
		return answer, err
	}
	answer, _, err = registryCall(ctx, http.MethodHead, manifest.String(), cmp.Or(granted.Token, granted.AccessToken))
	return answer, err
}

func registryCall(ctx context.Context, method, address, token string) (*http.Response, []byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, address, nil)
	if err != nil {
		return nil, nil, err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	answer, err := registryClient.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxToken))
	return answer, body, err
}

// parseRetryAfter reads seconds or a date (RFC 9110, 10.2.3); 0 if the value is neither.
func parseRetryAfter(value string) time.Duration {
	var pause time.Duration
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		pause = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(value); err == nil {
		pause = (time.Until(at) + time.Second - 1).Truncate(time.Second)
	}
	return min(max(pause, 0), maxRetryAfter)
}
