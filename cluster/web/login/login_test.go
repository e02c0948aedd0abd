package login

//test:tier push

import (
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/web"
)

func must[T any](t *testing.T) func(T, error) T {
	return func(value T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func newSite(t *testing.T) *web.Site { return must[*web.Site](t)(web.New(web.Config{})) }

// browser keeps cookies and follows redirects.
type browser struct {
	t    *testing.T
	base string
	http.Client
}

func newBrowser(t *testing.T, base string, transport http.RoundTripper) *browser {
	return &browser{t, base, http.Client{Transport: transport, Jar: must[*cookiejar.Jar](t)(cookiejar.New(nil))}}
}

type shown struct {
	t *testing.T
	*http.Response
	text string
}

// do sends a request with headers given as names and values.
func (b *browser) do(method, address string, form url.Values, headers ...string) shown {
	b.t.Helper()
	if strings.HasPrefix(address, "/") {
		address = b.base + address
	}
	r := must[*http.Request](b.t)(http.NewRequestWithContext(b.t.Context(), method, address, strings.NewReader(form.Encode())))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	response := must[*http.Response](b.t)(b.Do(r))
	defer response.Body.Close()
	return shown{b.t, response, string(must[[]byte](b.t)(io.ReadAll(response.Body)))}
}

func (b *browser) get(address string, headers ...string) shown {
	b.t.Helper()
	return b.do(http.MethodGet, address, nil, headers...)
}

func (b *browser) post(address string, form url.Values, headers ...string) shown {
	b.t.Helper()
	return b.do(http.MethodPost, address, form, headers...)
}

func (s shown) expect(status int, texts ...string) shown {
	s.t.Helper()
	if s.StatusCode != status {
		s.t.Fatalf("%s: status %d, want %d:\n%s", s.Request.URL, s.StatusCode, status, s.text)
	}
	for _, text := range texts {
		if !strings.Contains(s.text, text) {
			s.t.Fatalf("%s lacks %q:\n%s", s.Request.URL, text, s.text)
		}
	}
	return s
}

func (s shown) at(address string) shown {
	s.t.Helper()
	if got := s.Request.URL.RequestURI(); got != address {
		s.t.Fatalf("the browser is at %s, want %s", got, address)
	}
	return s
}

var hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)

func (s shown) hidden() url.Values {
	form := url.Values{}
	for _, found := range hiddenField.FindAllStringSubmatch(s.text, -1) {
		form.Add(html.UnescapeString(found[1]), html.UnescapeString(found[2]))
	}
	return form
}
