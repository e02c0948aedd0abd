package settings_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apps/secret"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members"
	"github.com/ciaocloud/ciao/cluster/controller/ha/members/settings"
	"github.com/ciaocloud/ciao/cluster/controller/loop/looptest"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/internal/yamlfile"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

type world struct {
	*testing.T
	db        *store.DB
	authority *certs.Authority
	vault     *secret.Vault
}

func newWorld(t *testing.T) world {
	db := looptest.Open(t)
	authority, err := certs.NewAuthority("test", 0)
	require.NoError(t, err)
	vault, err := secret.New(db, authority)
	require.NoError(t, err)
	return world{t, db, authority, vault}
}

// machine has the text of a cluster file, and the keeper of the controller that started last.
type machine struct {
	world
	directory, text string
	keeper          *settings.Keeper
}

func (w world) machine(host string) *machine {
	m := &machine{world: w, directory: w.TempDir()}
	m.text = fmt.Sprintf("api_version: ciao/v1\nname: lab\npki: {directory: %s}\nscheduler: {addresses: ['%s:8888']}\n"+
		"controller: {address: '%[2]s:8889', directory: %[1]s/controller}\nnetwork: {underlay: eth0}\n", m.directory, host)
	return m
}

func (m *machine) edit(values map[string]any) {
	var err error
	m.text, err = yamlfile.Set(m.text, values)
	require.NoError(m, err)
}

func (m *machine) start() config.Cluster {
	c, err := config.Parse("cluster.yaml", []byte(m.text))
	require.NoError(m, err)
	m.keeper = &settings.Keeper{Store: m.db, Row: members.SettingsRow{Keys: m.vault}, Config: c}
	require.NoError(m, m.keeper.Publish(m.Context()))
	return c
}

// adopted returns the text that the machine would write.
func (m *machine) adopted() string {
	stored, err := (&settings.Keeper{Store: m.db, Row: members.SettingsRow{Keys: m.vault}}).Stored(m.Context())
	require.NoError(m, err)
	text, err := settings.Adopt(m.Context(), "cluster.yaml", m.text, stored)
	require.NoError(m, err)
	return text
}

func (m *machine) adopt() config.Cluster {
	m.text = m.adopted()
	return m.start()
}

func (m *machine) differs(want ...string) {
	m.Helper()
	if got := m.keeper.Differing(m.db.Latest()); !slices.Equal(got, want) {
		m.Errorf("%v differ, want %v", got, want)
	}
}

// certify writes a certificate and its key into one file.
func (m *machine) certify(name string, hosts ...string) (file string, content []byte) {
	pair, err := m.authority.Issue(certs.Web(hosts...))
	require.NoError(m, err)
	content, err = pair.PEM()
	require.NoError(m, err)
	file = filepath.Join(m.directory, name)
	require.NoError(m, os.WriteFile(file, content, 0o600))
	return file, content
}

func TestEditsSpreadAndOldKeysDoNot(t *testing.T) {
	w := newWorld(t)
	a, b := w.machine("a.test"), w.machine("b.test")
	a.edit(map[string]any{"controller.keep_deleted": "0s"})
	a.start()
	if c := b.adopt(); c.Controller.KeepsDeleted() != 0 {
		t.Errorf("the promoted node has\n%s", b.text)
	}
	a.edit(map[string]any{"scheduler.placement": "spread"})
	a.start()
	b.edit(map[string]any{"controller.queue": "1m"})
	b.start()
	a.differs("controller.queue")
	b.differs("scheduler.placement")

	b.adopted() // killed before it has written the cluster file
	b.start()
	a.differs("controller.queue")
	b.differs("scheduler.placement")

	b.edit(map[string]any{"scheduler.cpu_ratio": 2.5}) // not yet in effect
	b.adopt()
	if c := a.adopt(); c.Scheduler.CPURatio != 2.5 || c.Scheduler.Placement != "spread" || c.Controller.Queue.String() != "1m0s" {
		t.Errorf("after all edits the first machine has\n%s", a.text)
	}
	b.differs()

	b.edit(map[string]any{"scheduler.placement": "first-fit"}) // a value that it once had
	b.start()
	a.differs("scheduler.placement")
}

func TestWebFilesAreCopied(t *testing.T) {
	w := newWorld(t)
	a, b := w.machine("a.test"), w.machine("b.test")
	file, _ := a.certify("mine.pem", "ui.test")
	secretFile := filepath.Join(a.directory, "secret")
	require.NoError(t, os.WriteFile(secretFile, []byte("hunter2"), 0o600))
	a.edit(map[string]any{
		"web":      map[string]any{"url": "https://ui.test", "listen": "192.0.2.1:443", "certificate": file, "key": file},
		"web.oidc": map[string]any{"issuer": "https://id.test", "client_id": "x", "client_secret_file": secretFile},
	})
	a.start()
	c := b.adopt()
	if got, _ := os.ReadFile(c.Web.OIDC.ClientSecretFile); string(got) != "hunter2" || c.Web.Listen != "b.test:443" || strings.Contains(b.text, a.directory) {
		t.Errorf("the promoted node has the secret %q and\n%s", got, b.text)
	}
	b.differs()

	require.NoError(t, os.WriteFile(file, []byte("half of a renewal"), 0o600))
	require.NoError(t, a.keeper.Publish(t.Context()))
	a.differs()
	b.differs()
	_, renewed := a.certify("mine.pem", "ui.test")
	require.NoError(t, a.keeper.Publish(t.Context()))
	b.differs("web.certificate", "web.key")
	if b.adopted() != b.text {
		t.Error("a renewal changes the cluster file")
	}
	if got, _ := os.ReadFile(c.Web.Key); !bytes.Equal(got, renewed) {
		t.Error("the renewed key was not adopted")
	}
	b.differs()

	require.NoError(t, os.Remove(c.Web.OIDC.ClientSecretFile))
	b.start()
	a.differs()
	b.differs("web.oidc.client_secret_file")

	var err error
	a.text, err = yamlfile.Remove(a.text, "web")
	require.NoError(t, err)
	a.start()
	if b.adopt(); strings.Contains(b.text, "web") {
		t.Errorf("after the UI was disabled the node has\n%s", b.text)
	}
}

func TestNodeKeepsItsOwnWebDaemon(t *testing.T) {
	w := newWorld(t)
	a, b := w.machine("a.test"), w.machine("b.test")
	a.edit(map[string]any{"web.url": "https://ui.test"})
	a.start()
	b.edit(map[string]any{"web.url": "https://ui.test", "web.listen": "127.0.0.1:8893", "web.proxies": []string{"127.0.0.1"}})
	if c := b.adopt(); c.Web.Listen == "" {
		t.Errorf("the promoted node has\n%s", b.text)
	}
	a.differs()
	b.differs()
}

func TestAPINamesAreOnlyAdded(t *testing.T) {
	w := newWorld(t)
	a, b := w.machine("a.test"), w.machine("b.test")
	a.certify("api.pem", "localhost", "a.test", "api.test")
	b.certify("api.pem", "localhost", "b.test")
	a.start()
	b.start()
	if stored, err := b.keeper.Stored(t.Context()); !slices.Equal(stored.APINames, []string{"api.test"}) || err != nil {
		t.Errorf("the stored names are %v, %v", stored.APINames, err)
	}
	a.differs()
	b.differs("--api-name")
}
