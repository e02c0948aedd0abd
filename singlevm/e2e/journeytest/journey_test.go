//go:build browser

package journeytest

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster/web/browsertest"
	"github.com/ciaocloud/ciao/internal/registrytest"
	"github.com/ciaocloud/ciao/internal/require"
)

// patience allows for pulls and a new database on a busy machine.
const patience = 5 * time.Minute

func TestMain(m *testing.M) { browsertest.Main(m) }

// An invited member deploys nginx, an application and PostgreSQL from a pasted Compose file, ships
// a broken update, finds it on the overview, reads the log and rolls back. No row is lost.
func TestJourney(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	m := newMachine(t)
	for _, browser := range []struct {
		name, tenant string
		open         func(testing.TB) *browsertest.Tab
	}{
		{"chromium", "blue", browsertest.NewTab},
		{"firefox", "green", browsertest.NewFirefoxTab},
	} {
		t.Run(browser.name, func(t *testing.T) {
			j := &journey{t: t, tab: browser.open(t), browser: browser.name}
			j.tab.Patience = patience
			registry, release := m.heldRegistry(t)
			j.accept(m.invite(t, browser.tenant))
			j.storeLogin(registry)
			j.deploy(registry, release)
			j.write("first")
			j.write("second")
			j.followLog()
			j.shipBrokenUpdate()
			j.findTheCause()
			j.rollBack()
			j.write("after the rollback")
			j.queryInTerminal()
		})
	}
}

// journey is one member in one browser. The member finds controls by their labels, and opens no
// address other than the invitation and the site's.
type journey struct {
	t       *testing.T
	tab     *browsertest.Tab
	browser string
	steps   int

	notes string   // the application's URL
	rows  []string // that it has confirmed
}

func (j *journey) accept(invitation string) {
	const password = "correct horse battery staple"
	j.tab.Open(invitation)
	j.tab.Fill("Password", password)
	j.tab.Fill("Repeat the password", password)
	j.step("invitation")
	j.tab.Click("Set password and log in")
	j.tab.WaitText("Nothing runs here yet")
	j.step("empty")
}

func (j *journey) storeLogin(registry string) {
	j.tab.Click("Registry logins")
	j.tab.Click("Store login")
	j.tab.Fill("Registry", registry)
	j.tab.Fill("User", registrytest.User)
	j.tab.Fill("Password", registrytest.Password)
	j.tab.Click("Store login")
	j.shows(".toast", registry)
}

// deploy closes the deploying tab while no image can be pulled, and watches the rest in the first.
func (j *journey) deploy(registry string, release func()) {
	j.open("Overview")
	first := j.tab
	j.tab = first.Another()
	j.tab.Patience = patience
	j.tab.Open(site)
	j.tab.Click("Deploy")
	j.tab.Fill("Project name", "shop")
	j.tab.Fill("Compose file or manifest", string(read(j.t, "testdata/compose.yaml")))
	j.tab.Fill("Variables (.env)", "# pasted\nREGISTRY="+registry+"\nPORT=8080\n")
	j.tab.Click("Mounted files")
	configuration, err := filepath.Abs("testdata/nginx.conf")
	require.NoError(j.t, err)
	j.tab.Choose("[name=files]", configuration)
	j.step("files")
	j.tab.Click("Show plan")
	j.shows("#plan", "shop-proxy", "shop-app", "shop-db")
	j.step("plan")
	j.tab.Click("Deploy")
	j.shows("#status", "It continues if you close this page")
	j.shows("#services", "db")
	j.step("progress")
	j.tab.Close()
	j.tab = first

	j.open("Projects")
	j.tab.Click("shop")
	j.shows("#activity", "in progress")
	j.tab.Exec("window.sameDocument = true")
	release()
	j.shows("#recent", "succeeded")
	j.tab.Wait(`window.sameDocument && document.querySelector('#services').innerText.match(/1\/1/g).length === 3`)
	j.step("deployed")
	j.notes = browsertest.Eval[string](j.tab, `document.querySelector('#services a[href$=":8080"]').href`) + "notes"
}

// followLog finds a request in a log that was open before it.
func (j *journey) followLog() {
	j.tab.Click("Log of proxy")
	j.shows("#log", "POST /notes")
	j.expectRows("?while-following")
	j.shows("#log", "GET /notes?while-following")
	j.step("log")
}

func (j *journey) shipBrokenUpdate() {
	j.open("Projects")
	j.tab.Click("shop")
	j.tab.Click("Edit")
	j.shows("#files", "Compose file or manifest")
	stored := browsertest.Eval[string](j.tab, `document.querySelector('[name=text]').value`)
	if pasted := string(read(j.t, "testdata/compose.yaml")); stored != pasted {
		j.t.Errorf("the form has this file, which is not the pasted one:\n%s", stored)
	}
	j.tab.Fill("Compose file or manifest", strings.Replace(stored, "notes:1", "notes:2", 1))
	j.tab.Click("Show plan")
	j.shows("#changes", "notes:1", "notes:2")
	j.shows("#unchanged", "shop-db", "shop-proxy")
	j.step("edit")
	j.tab.Click("Deploy")
	j.shows("#outcome.bad", "app")
	j.step("failed")
}

func (j *journey) findTheCause() {
	j.open("Overview")
	j.shows("#concerns", "shop-app", "code 1")
	j.step("overview")
	j.tab.Click("Read the log")
	j.shows("#log", complaint)
	j.step("failed-log")
}

func (j *journey) rollBack() {
	j.tab.Click("Roll back…")
	j.shows("#review", "notes:1", "notes:2")
	j.step("rollback")
	j.tab.Click("Roll back")
	j.shows("#running", "notes:1")
	j.shows("#ready", "1 of 1")
	j.tab.Wait(`!document.querySelector('#updated')`)
	j.step("rolled-back")
	j.expectRows("")
	j.open("Projects")
	j.tab.Click("shop")
	j.shows("#drift", "shop-app")
	j.step("drift")
	j.open("Overview")
	j.tab.Wait(`!document.querySelector('#concerns')`)
	j.step("healthy")
}

// queryInTerminal asks PostgreSQL itself for the rows.
func (j *journey) queryInTerminal() {
	j.tab.Click("Compute")
	j.open("Instances")
	j.tab.Click("shop-db-1")
	j.tab.Click("Terminal")
	j.tab.Wait(`document.activeElement.matches('textarea') && document.querySelector('.rows').innerText.includes('#')`)
	j.tab.Press("psql -U postgres -Atc ")
	j.tab.Paste(`"select string_agg(note, '+' order by id) from notes"`)
	j.tab.Press(browsertest.Enter)
	j.shows("#terminal", strings.Join(j.rows, "+"))
	j.step("terminal")
}

// open follows a link of the menu.
func (j *journey) open(title string) {
	j.t.Helper()
	page := strings.ToLower(strings.TrimPrefix(title, "Overview"))
	j.tab.Click(fmt.Sprintf(`#sidebar li a[href$="/%s"]`, page)) // a tab of the page may have the same label
	j.shows("h1", title)
}

// shows waits until an element has all the texts.
func (j *journey) shows(selector string, texts ...string) {
	j.t.Helper()
	for _, text := range texts {
		j.tab.Wait(fmt.Sprintf("document.querySelector(%q).innerText.includes(%q)", selector, text))
	}
}

// step checks that the page fits a phone and a laptop, and saves a screenshot of each.
func (j *journey) step(name string) {
	j.t.Helper()
	j.steps++
	for _, view := range []browsertest.View{browsertest.Phone, browsertest.Light} {
		j.tab.View(view)
		j.tab.Exec("scrollTo(0, 0)") // or the sticky header would cover the middle of the screenshot
		for _, problem := range append(j.tab.Problems(), j.tab.Overflow()) {
			if problem != "" {
				j.t.Errorf("%s at %d pixels: %s", name, view.Width, problem)
			}
		}
		j.tab.Screenshot(fmt.Sprintf("journey.%s.%02d-%s.%d", j.browser, j.steps, name, view.Width))
	}
}

// write stores a row through nginx and the application, as a visitor of the published port.
func (j *journey) write(row string) {
	j.t.Helper()
	j.rows = append(j.rows, row)
	j.call(http.MethodPost, "", row)
}

func (j *journey) expectRows(query string) {
	j.t.Helper()
	j.call(http.MethodGet, query, "")
}

// call expects all rows in the answer. It does not retry: the UI has said that all is ready.
func (j *journey) call(method, query, body string) {
	j.t.Helper()
	request, err := http.NewRequestWithContext(j.t.Context(), method, j.notes+query, strings.NewReader(body))
	require.NoError(j.t, err)
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}).Do(request)
	require.NoError(j.t, err)
	defer response.Body.Close()
	got, err := io.ReadAll(response.Body)
	if want := strings.Join(j.rows, "\n"); err != nil || string(got) != want {
		j.t.Fatalf("%s %s: %s, %q, %v; want %q", method, request.URL, response.Status, got, err, want)
	}
}
