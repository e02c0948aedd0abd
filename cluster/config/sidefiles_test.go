package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/require"
)

// withSideFiles writes a workload and its side files into a directory other than the current one.
func withSideFiles(t *testing.T, workload string) (path string) {
	t.Helper()
	directory := t.TempDir()
	for name, content := range map[string]string{
		"web.yaml": "name: web\nimage: i\n" + workload,
		"a.env":    "A=a\nB=a\nC=a\n",
		"b.env":    "B=b\nC=b#\n",
		"bad.env":  "A=1\nB\n",
		"key":      "\x00\xff\r\n",
		"large":    strings.Repeat("x", cluster.MaxFileBytes+1),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), []byte(content), 0o600))
	}
	return filepath.Join(directory, "web.yaml")
}

func TestSideFilesAreRead(t *testing.T) {
	manifest, err := LoadManifest(withSideFiles(t, `kind: container
env_file: [a.env, ./b.env]
environment: {C: own}
files: [{source: key, target: /key, mode: 0600}, {content: "", target: /empty}]
`))
	require.NoError(t, err)
	want := cluster.WorkloadSpec{Kind: cluster.KindContainer, Image: "i", Environment: map[string]string{"A": "a", "B": "b", "C": "own"}}
	want.Files = []cluster.File{{Target: "/key", Content: "AP8NCg==", Base64: true, Mode: "0600"}, {Target: "/empty"}}
	if diff := cmp.Diff(want.WithDefaults(), manifest.Workloads[0].Spec); diff != "" {
		t.Error(diff)
	}
}

func TestSideFileErrorsNameTheirLines(t *testing.T) {
	for text, want := range map[string]string{
		"env_file: bad.env":                              "line 4, column 11: env_file[0]: bad.env: line 2: there is no =",
		"env_file: [a.env, b.env]":                       "line 4, column 19: env_file[1]: b.env: line 2: C: contains a line break or #",
		"env_file: none":                                 "line 4, column 11: env_file[0]: there is no file none",
		"files:\n- {source: ., target: /a}":              "line 5, column 12: files[0].source: ",
		"files: [{source: large, target: /a}]":           "large has more than 64 KiB",
		"files: [{target: /a}]":                          "line 4, column 9: files[0]: needs source or content",
		"files: [{source: key, content: x, target: /a}]": "excludes content",
		"files: [{source: key,\n  target: a}]":           "line 5, column 11: files[0].target",
	} {
		path := withSideFiles(t, "kind: vm\n"+text)
		_, err := LoadWorkloads(path)
		if err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), filepath.Dir(path)+"/", ""), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestStreamsReadNoSideFiles(t *testing.T) {
	target := filepath.Join(filepath.Dir(withSideFiles(t, "")), "a.env")
	for _, key := range []string{"env_file: " + target, "files: [{target: /a, source: " + target + "}]"} {
		path := withSideFiles(t, "kind: container\n"+key)
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		stdin, err := os.Open(path)
		require.NoError(t, err)
		defer stdin.Close()
		_, pasted := ParseWorkloads(path, text)
		_, single := ParseWorkload(path, text)
		_, redirected := LoadWorkloads(fmt.Sprint("/dev/fd/", stdin.Fd()))
		for _, err := range []error{pasted, single, redirected, new(Files).Read(path, strings.NewReader(string(text)))} {
			if err == nil || !strings.Contains(err.Error(), "only a file on disk") {
				t.Errorf("%s: %v", key, err)
			}
		}
	}
}
