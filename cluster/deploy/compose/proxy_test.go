package compose

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestProxyOfOneCluster(t *testing.T) {
	const setting = "vm:8889 http=http://p:1 https=http://ann:hunter2@p:2 no=.corp"
	options := files{"compose.yaml": `services:
  web: {image: a}
  db: {image: a, networks: {default: {aliases: [pg]}}, environment: {https_proxy: "", NO_PROXY: own}}
`}.write(t)
	environ := []string{EnvProxy + "=" + setting}
	stored := func(p *Project) map[string]string { return p.Source(func(string) bool { return true }).Variables }

	options.Environ = EnvironFor("vm:8889", environ)
	p := load(t, options)
	const secure, direct = "http://ann:hunter2@p:2", ".corp,127.0.0.1,db,localhost,pg,shop-db,shop-db-1,shop-web,shop-web-1,web"
	for name, want := range map[string]map[string]string{
		"web": {"HTTP_PROXY": "http://p:1", "HTTPS_PROXY": secure, "https_proxy": secure, "NO_PROXY": direct, "no_proxy": direct},
		"db":  {"HTTP_PROXY": "http://p:1", "https_proxy": "", "NO_PROXY": "own"},
	} {
		if got := specOf(t, p, name).Environment; !maps.Equal(got, want) {
			t.Errorf("%s has %v, want %v", name, got, want)
		}
	}
	if stored(p)[EnvProxy] != setting {
		t.Error("an edit in the web UI would lose the proxy")
	}

	for _, other := range []string{"production:8889", "vm:888", ""} {
		options.Environ = EnvironFor(other, environ)
		p = load(t, options)
		if sent := fmt.Sprint(specOf(t, p, "web").Environment, stored(p)); strings.Contains(sent, "p:") {
			t.Errorf("the cluster %q gets %s", other, sent)
		}
	}

	options.Environ = []string{EnvProxy + "=vm:8889 " + secure}
	wantLines(t, refusalOf(t, options), "compose.yaml:…"+EnvProxy+" is not valid; write")
	options.Environ = []string{environ[0] + strings.Repeat("x", maxUploadExpansion)}
	wantLines(t, refusalOf(t, options), "compose.yaml:…too large for "+EnvProxy)
}
