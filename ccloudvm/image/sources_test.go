package image

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/internal/require"
)

func TestSourcesOfTheHost(t *testing.T) {
	const debian, vendor = "deb http://deb.debian.org/debian bookworm main", "deb http://vendor/ bookworm main"
	const keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
	origins := map[string]string{"http://mirror": "Debian", "http://vendor": "Vendor", "http://company": "Company"}
	for _, c := range []struct {
		name                 string
		system, list, deb822 string
		want                 []string
	}{
		{name: "one-line style", system: "# deb http://a bookworm main\n" + debian + ` contrib # comment
deb-src http://mirror bookworm main
deb [arch=amd64 signed-by=` + keyring + `] http://a bookworm-security main
deb http://mirror stable main
deb http://mirror bookworm contrib`, want: []string{debian, "deb http://a bookworm-security main"}},
		{name: "deb822 style", deb822: `Types: deb deb-src
# comment
URIs: http://a
 http://b
Suites: bookworm sid
Components: main
Signed-By: ` + keyring + `

Types: deb
URIs: http://mirror
Suites: bookworm
Components: main
Enabled: no`, want: []string{"deb http://a bookworm main", "deb http://b bookworm main"}},
		{name: "vendor with its own key", list: "deb [signed-by=/vendor.gpg] http://a bookworm main"},
		{name: "vendor with an embedded key", deb822: "Types: deb\nURIs: http://a\nSuites: bookworm\nComponents: main\nSigned-By:\n -----BEGIN"},
		{name: "vendor with a global key", list: vendor},
		{name: "vendor in sources.list", system: vendor, list: "deb http://mirror/ bookworm main", want: []string{"deb http://mirror/ bookworm main"}},
		{name: "unknown source beside Debian's", system: debian, list: "deb [trusted=yes] http://a bookworm main", want: []string{debian}},
		{name: "mirror without indexes", list: "deb http://a bookworm main", want: []string{"deb http://a bookworm main"}},
		{name: "republished mirror", system: "deb http://company bookworm main", list: vendor, want: []string{"deb http://company bookworm main"}},
		{name: "only updates", system: "deb http://mirror bookworm-updates main"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.Mkdir(filepath.Join(dir, "sources.list.d"), 0o700))
			for name, text := range map[string]string{"sources.list": c.system, "sources.list.d/a.list": c.list, "sources.list.d/b.sources": c.deb822} {
				require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
			}
			got := debianEntries(readSources(dir, "bookworm"), "bookworm", func() map[string]string { return origins })
			if d := cmp.Diff(c.want, got); d != "" {
				t.Errorf("entries (-want +got):\n%s", d)
			}
		})
	}
}

func TestGuestGetsSourcesThatItCanUse(t *testing.T) {
	root := t.TempDir()
	list, sources := filepath.Join(root, "debian.list"), filepath.Join(root, "etc/apt/sources.list")
	require.NoError(t, os.WriteFile(list, []byte("# http://old\nfile:/srv/debian\nhttps://near/it's\tpriority:1\n"), 0o600))
	require.NoError(t, os.MkdirAll(filepath.Dir(sources), 0o700))
	hook := sourcesHook([]string{
		entryFor("mirror+file://"+list, "trixie"),
		entryFor("mirror+file:/nowhere", "trixie-security"),
		entryFor("file:/srv/debian", "trixie-updates"),
		entryFor("http://localhost:3142/debian", "trixie-updates"),
		entryFor("http://[::1]/debian", "trixie-updates"),
		entryFor("tor+http://onion/debian", "trixie-updates"),
		entryFor("http://other/debian", "trixie"),
	})
	require.NoError(t, exec.Command("sh", "-c", strings.TrimPrefix(hook[0], "--customize-hook="), "hook", root).Run())
	got, err := os.ReadFile(sources)
	require.NoError(t, err)
	if d := cmp.Diff(`deb https://near/it's trixie main
deb http://deb.debian.org/debian-security trixie-security main
deb http://deb.debian.org/debian trixie-updates main
deb http://other/debian trixie main
`, string(got)); d != "" {
		t.Errorf("sources.list (-want +got):\n%s", d)
	}
}

func TestRecipe(t *testing.T) {
	a, b := Recipe{Suite: "bookworm", Packages: []string{"nftables", "docker.io"}}, Recipe{Suite: "bookworm", Packages: []string{"docker.io", "nftables", "docker.io"}}
	if a.Digest() != b.Digest() {
		t.Error("order and repetition of packages change the digest")
	}
	if a.Digest() == (Recipe{Suite: "bookworm"}).Digest() {
		t.Error("packages do not change the digest")
	}
	if a.Digest() == (Recipe{Suite: a.Suite, Packages: a.Packages, Boots: true}).Digest() {
		t.Error("a boot loader does not change the digest")
	}
	for _, bad := range []Recipe{{Suite: "book worm"}, {Suite: "bookworm", Packages: []string{"a,b"}}, {Suite: "bookworm", Packages: []string{"--x"}}} {
		if err := bad.check(); err == nil {
			t.Errorf("%+v is accepted", bad)
		}
	}
	args, err := buildArgs(a.normal(), "unshare", "/it's here")
	require.NoError(t, err)
	for _, arg := range args {
		if strings.HasPrefix(arg, "--customize-hook=download") && !strings.Contains(arg, `'/it'\''s here/`) {
			t.Errorf("unquoted path in %s", arg)
		}
	}
}
