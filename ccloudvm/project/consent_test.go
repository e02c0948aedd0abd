package project

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestWhatAFileMayDoUnasked(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("fetched before consent") }))
	defer server.Close()
	f := newFixture(t, "")
	require.NoError(t, os.Symlink("../outside", f.home+"/my app/link"))
	require.NoError(t, os.Symlink("../outside/mine.yaml", f.home+"/my app/beside.yaml"))
	require.NoError(t, syscall.Mkfifo(f.home+"/my app/pipe.yaml", 0o600))
	const fine, readsMine = "<nil>", `asked to read the workload "~/outside/mine.yaml"`
	for _, tt := range [][2]string{
		{"inherits: ciao", fine},
		{"vm: {mounts: [{path: ., virtiofs: true}]}", fine},
		{"inherits: sub/base.yaml", fine},
		{"vm: {ports: [{host: 8080, guest: 80}], mounts: [{path: ., guest_path: /src}]}", fine},
		{"---\nruncmd: ['echo ${{.User}}']", fine},

		{"vm: {mounts: [{path: ..}]}", `asked to read and write the directory "~"`},
		{"vm: {mounts: [{path: link, read_only: true}]}", `asked to read the directory "~/outside"`},
		{"vm: {mounts: [{path: ., security_model: passthrough}]}", "asked to use vm.mounts"},
		{"vm: {drives: [{path: beside.yaml, format: raw}]}", `asked to use vm.drives: [{"path":"~/outside/mine.yaml"`},
		{"bios: link/mine.yaml", `asked to use bios: "~/outside/mine.yaml"`},
		{"base_image_url: " + server.URL, "asked to use base_image_url"},
		{"base_image_digest: " + server.URL, "asked to use base_image_digest"},
		{"programs: [../key]", "asked to use programs"},
		{"vm: {host_ip: 0.0.0.0}", "use vm.host_ip"},
		{"vm: {ports: [{host: 5432, guest: 1, host_ip: 127.0.0.1}]}", "asked to use vm.ports"},
		{"vm: {qemuport: 9999}", "asked to use vm.qemuport"},
		{"project: {machines: {a: {}, b: {vm: {networks: [lab]}}}}", "asked to use vm.networks"},
		{"inherits: ../outside/mine.yaml", readsMine},
		{"inherits: file://" + f.home + "/outside/mine.yaml", readsMine},
		{"inherits: mine", readsMine},
		{"project: {machines: {a: {inherits: beside}}}", readsMine},
		{"inherits: " + server.URL, "asked to fetch"},
		{"workload: ${{.GoEnv}}", "asked to look up .GoEnv"},
		{"inherits: ciao-go", "look up .GoRoot"},
		{"workload: ${{$w := .}}${{($w).GoRoot}}", "asked to look up .GoRoot"},
		{`workload: ${{define "x"}}${{$.Home}}${{end}}a`, "asked to read the template value .Home"},
		{"---\nruncmd:\n- ${{download . \"" + server.URL + "\" \"/x\"}}", "asked to use the template function download"},

		{"vm: {drives: [{path: sub/base.yaml, format: qcow2}]}", "move it out of the project"},
		{"base_image_url: sub/base.yaml", "move it out of the project"},
		{"vm: {mounts: [{path: missing}]}", "there is no directory"},
		{"workload: a${{range 99999999999}}${{end}}", "expands to more than"},
		{"inherits: pipe", "not a regular file"},
		{"project: {guest_only: [sub/base.yaml]}", "is in the way"},
		{"project: {guest_only: [link]}", "is in the way"},
		{"project: {guest_only: [link/x]}", `"link" is in the way`},
		{"project: {guest_only: [~/.cache]}", "must be one directory inside the project"},
		{"project:\n  up: [' &']", File + ":3:8"},
		{"project:\n  upp: []", File + ":3:3"},
		{"project:\n  guest_only: [../x]", File + ":3:16"},
		{"project:\n  machines:\n    a: {vm: {cpus: 999}}", File + ":4:"},
		{"project: {machines: {A b: {}}}", "the name must be"},
	} {
		f.edit(tt[0])
		_, err := f.project().load(t.Context(), deny)
		f.says([]any{tt[0], err}, tt[1])
	}
}

func TestNothingOfTheHostIsReachedIndirectly(t *testing.T) {
	f := newFixture(t, `workload: ${{printf "%v" . | printf "%q"}}`+"\nvm: {mounts: [{path: sub, guest_path: /sub}]}")
	machines, err := f.project().load(t.Context(), deny)
	require.NoError(t, err)
	w := machines[0].Workload
	if strings.Contains(w.Spec.Workload, f.home) || w.MayDownload() {
		t.Errorf("the file sees %s; it may download: %t", w.Spec.Workload, w.MayDownload())
	}
	f.says(w.Spec.VM.Mounts, "[{path-project  ~/my app  false false}]")
	f.says(machines[0].link.Binds, "[{~/my app/sub /sub false false}]")

	f.write(File, "version: 1\n")
	f.m.Caller.WorkDir = f.home + "/outside"
	f.says(f.up(allow), "cannot be a project")
}

func TestConsentIsForOneTarget(t *testing.T) {
	const mount = "vm: {mounts: [{path: ../outside}]}"
	f := newFixture(t, mount).stopped()
	f.says(f.up(deny), launched)

	require.NoError(t, os.Rename(f.home+"/outside", f.home+"/other"))
	require.NoError(t, os.Symlink("other", f.home+"/outside"))
	_, err := f.m.Start(t.Context(), "my-app", state.Overrides{}, nil)
	f.says(err, "replaced by a symbolic link")
	f.says(f.up(deny), `asked to read and write the directory "~/other"`)
	f.says(f.up(allow), launched)

	f.edit("")
	f.says(f.up(deny), launched)
	f.edit(mount)
	f.says(f.up(deny), "asked to")
}
