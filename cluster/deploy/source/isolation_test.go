package source

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/require"
)

// TestUploadsSeeNothingOfTheServer checks each source twice: with canaries in the files, variables
// and programs of this process, and without. No review may tell the difference.
func TestUploadsSeeNothingOfTheServer(t *testing.T) {
	a := apiservertest.New(t)
	f := fixture{t, a, a.As(cluster.RoleMember, apiservertest.Blue)}
	root := t.TempDir()
	dir := filepath.Join(root, "shop")
	var sources []Source
	for _, prefix := range []string{"./", "~/", dir + "/", strings.Repeat("../", 8) + dir[1:] + "/"} {
		for _, text := range []string{
			one + "    env_file: @vars.env\n",
			one + "    env_file: [{path: '@vars.env', required: false}]\n",
			one + "    label_file: @vars.env\n",
			one + "    extends: {file: '@base.yaml', service: base}\n",
			one + "    extends: !reset {file: '@base.yaml', service: base}\n",
			one + "    volumes: ['@vars.env:/vars.env', '@folder:/folder', '@folder:/copy:ro']\n",
			one + "    volumes: ['@folder:/folder']\n",
			one + "    volumes: ['v:/v']\nvolumes: {v: {driver: local, driver_opts: {o: bind, device: '@folder'}}}\n",
			one + "    develop: {watch: [{path: '@broken', action: rebuild}]}\n",
			one + "    secrets: [s]\nsecrets: {s: {file: '@vars.env'}}\n",
			one + "    configs: [c]\nconfigs: {c: {file: '@vars.env'}}\n",
			one + "    build: '@folder'\n",
			one + "include: ['@base.yaml']\n",
			one + "include: [{path: other.yaml, env_file: '@vars.env', project_directory: '@'}]\n",
			one + "jobs: {j: {extends: {file: '@base.yaml', service: base}}}\n",
			"name: shop\nworkloads: [{name: w, kind: container, image: w, env_file: ['@vars.env'], files: [{source: '@vars.env', target: /a}]}]\n",
			"name: shop\nrepositories: [{name: r, address: 's3:https://s3.invalid/b', password_file: '@vars.env'}]\n",
			"name: shop\nvolumes: []\n---\n{vm_type: docker, image_name: w, cloud_init: '@base.yaml'}\n",
		} {
			sources = append(sources, uploaded("compose.yaml", strings.ReplaceAll(text, "@", prefix), "other.yaml", "services: {other: {image: $CANARY}}\n"))
		}
		for _, name := range []string{"COMPOSE_FILE", "COMPOSE_ENV_FILES"} {
			s := uploaded("compose.yaml", one)
			s.Variables = map[string]string{name: prefix + "base.yaml"}
			sources = append(sources, s)
		}
	}
	sources = append(sources,
		uploaded("compose.yaml", one+"    environment: [CANARY, 'A=${CANARY}', 'B=$HOME']\n", ".env", "C=${CANARY}\n"),
		uploaded("compose.yaml", one+"    secrets: [s]\nsecrets: {s: {environment: CANARY}}\n"),
		uploaded("compose.yaml", one+"    volumes: ['./html:/www:ro']\n", "html/large", strings.Repeat("x", 2<<20)))
	checkAll := func() (reviews []*Review) {
		for _, s := range sources {
			reviews = append(reviews, f.check(s, Options{}))
		}
		return reviews
	}
	without := checkAll()

	require.NoError(t, os.Rename(checkout(t,
		"vars.env", "CANARY=canary\n",
		".env", "CANARY=canary\n",
		"base.yaml", "services: {base: {image: canary, canary: 1}}\n",
		"compose.override.yaml", "services: {canary: {image: canary}}\n",
		"folder/canary", "canary",
		"docker", "#!/bin/sh\n: > "+root+"/ran\n"), dir))
	require.NoError(t, os.Chmod(filepath.Join(dir, "docker"), 0o700))
	require.NoError(t, os.Symlink("nowhere", filepath.Join(dir, "broken")))
	t.Chdir(dir)
	for name, value := range map[string]string{
		"CANARY": "canary", "HOME": dir, "PATH": dir, "XDG_CACHE_HOME": root, "TMPDIR": filepath.Join(root, "absent"),
		"COMPOSE_FILE": "base.yaml", "COMPOSE_PROJECT_NAME": "canary", "COMPOSE_PROFILES": "canary",
	} {
		t.Setenv(name, value)
	}
	for n, with := range checkAll() {
		if !reflect.DeepEqual(with, without[n]) {
			t.Errorf("%s\nwith canaries: %+v\nwithout: %+v", sources[n].Files[0].Content, with, without[n])
		}
	}
	folder := sources[len(sources)-1]
	_, err := Deploy(t.Context(), f.c, folder, Options{}, "other", nil) // it packs the folder before it compares the digest
	if entries, _ := os.ReadDir(root); len(entries) != 1 || !strings.Contains(fmt.Sprint(err), ErrPlanChanged.Error()) {
		t.Errorf("the server's directory has %v, and a deployment gives %v", entries, err)
	}
}

func TestUploadsAreDecodedAndBounded(t *testing.T) {
	t.Parallel()
	a := apiservertest.New(t)
	f := fixture{t, a, a.As(cluster.RoleMember, apiservertest.Blue)}
	const text, env = "services:\n  web:\n    image: web:${TAG:?}\n", "TAG=1\n"
	for name, encode := range map[string]func(string) string{
		"BOM":  func(s string) string { return "\uFEFF" + s },
		"CRLF": func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"UTF-16": func(s string) string {
			data, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\uFEFF"+s)))
			return string(data)
		},
	} {
		review := f.check(uploaded("compose.yaml", encode(text), ".env", encode(env)), Options{})
		if len(review.Refusals) > 0 || contentOf(review.Kept, "compose.yaml") != text || contentOf(review.Kept, ".env") != env {
			t.Errorf("%s: %+v", name, review)
		}
	}

	many, aliases, doubling := uploaded("compose.yaml", one), "x-0: &a0 [a, a, a, a, a, a, a, a, a]\n", "V0=aaaaaaaa\n"
	for n := range machine.MaxUploadFiles {
		many.Files = append(many.Files, File{Name: fmt.Sprint(n)})
	}
	mounts := ""
	for n := range 1001 {
		mounts += fmt.Sprintf("    - /v%d\n", n)
	}
	for n := range 4 {
		aliases += fmt.Sprintf("x-%d: &a%[1]d [%s]\n", n+1, strings.Repeat(fmt.Sprintf("*a%d, ", n), 9))
	}
	for n := range 19 {
		doubling += fmt.Sprintf("V%d=$V%d$V%[2]d\n", n+1, n)
	}
	for want, s := range map[string]Source{
		"at most 1000 files":     many,
		"and 8 MiB":              uploaded("compose.yaml", one, "large", strings.Repeat("x", machine.MaxUploadBytes)),
		"folders deep":           uploaded("compose.yaml", one, strings.Repeat("a/", 40)+"a", ""),
		"not the name of a file": uploaded("compose.yaml", one, "a\x00", ""),
		"cannot hold":            uploaded("compose.yaml", one, "a", "", "a/b", ""),
		"upload it once":         uploaded("compose.yaml", one, "./compose.yaml", one),
		"more than 50000 values": uploaded("compose.yaml", one+aliases),
		"too long or too deep":   uploaded("compose.yaml", one+"    volumes: ['./"+strings.Repeat("a/", 100_000)+":/a']\n"),
		"more than 1000 mounts":  uploaded("compose.yaml", one+"    volumes:\n"+mounts),
		"more than 2 MiB":        uploaded("compose.yaml", one, ".env", doubling),
	} {
		if got := f.check(s, Options{}).Refusals; len(got) == 0 || !strings.Contains(got[0].Text, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
