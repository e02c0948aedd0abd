//go:build browser

package browsertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

const shopCompose = `
services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    depends_on: [db]
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
      - ./html:/usr/share/nginx/html:ro
  db:
    image: postgres:17
    container_name: database
    secrets: [password]
    volumes: [data:/var/lib/postgresql/data]
secrets:
  password: {environment: PASSWORD}
volumes:
  data:
`

// No link leads to these pages, so TestEveryPage does not see them.
func TestDeployPages(t *testing.T) {
	require.Slow(t) // package web tests these pages without a browser
	t.Parallel()
	html := filepath.Join(t.TempDir(), "html")
	require.NoError(t, os.MkdirAll(filepath.Join(html, "img"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(html, "img", "logo.png"), []byte("\x89PNG\x00"), 0o644))
	owner, tab := webtest.New(t).AsOwner(apiservertest.Blue), NewTab(t)
	tab.Tolerate("status of 422")

	tab.Open(owner.URL + "/t/blue/")
	tab.Click("Deploy")
	tab.Fill("Project name", "shop")
	tab.Fill("Compose file or manifest", shopCompose)
	tab.Fill("Variables (.env)", "PASSWORD=hush")
	tab.Choose("[name=folder]", html)
	tab.check("deploy-form")
	tab.Click("Show plan")
	tab.WaitText("Upload the file nginx.conf")
	tab.check("deploy-refused")
	tab.Fill("Or enter the content of nginx.conf", "server { listen 80; }\n")
	tab.Click("Show plan")
	tab.WaitText("Plan for shop")
	tab.WaitText("html/img/logo.png")
	tab.check("deploy-plan")
	tab.Click("Deploy")
	tab.WaitText("shop was deployed")
	tab.check("deploy-succeeded")
	tab.Click("Open the project")
	tab.WaitText("Download the files")
	tab.check("deploy-project")

	tab.Click("Edit")
	tab.Click("Show plan")
	tab.WaitText("No service, volume or secret changes")
	tab.Wait("!document.querySelector('#changes')")
	tab.Fill("Compose file or manifest", strings.Replace(shopCompose, "nginx:1.27", "nginx:1.28\n    command: [exit, '3']", 1))
	tab.Click("Show plan")
	tab.WaitText("Changes to the files")
	tab.check("deploy-edit")
	tab.Click("Deploy")
	tab.WaitText("Log of web")
	tab.check("deploy-failed")
}
