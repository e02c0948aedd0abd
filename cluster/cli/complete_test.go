package cli

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// serveNames points the commands at a server whose every list has one item.
func serveNames(t *testing.T) {
	t.Helper()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := someName(path.Base(r.URL.Path))
		if path.Base(r.URL.Path) == deletions.Plural {
			fmt.Fprintf(w, `{"items": [{"name": %q, "type": "volume"}, {"name": %[1]q, "type": "instance"}]}`, name)
			return
		}
		fmt.Fprintf(w, `{"items": [{"id": %q, "name": %[1]q, "hostname": %[1]q, "address": "192.0.2.1", "project": %[2]q}]}`, name, someName("projects"))
	}))
	t.Cleanup(server.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	a := apiservertest.NewStill(t)
	t.Setenv(client.EnvController, server.URL)
	t.Setenv(client.EnvCA, ca)
	t.Setenv(client.EnvClientCert, a.Tenant(apiservertest.Blue))
	t.Setenv(client.EnvAdminCert, a.Operator())
}

func someName(plural string) string {
	if plural == externalIPs.Plural {
		return "192.0.2.1"
	}
	return "some of the " + plural
}

// TestEveryNameCompletes goes through all commands. Wherever an argument or a flag takes the name
// of an existing resource, the tab key must ask the cluster for names.
func TestEveryNameCompletes(t *testing.T) {
	serveNames(t)
	words := map[string]string{}
	for _, n := range entries() {
		words[strings.TrimSuffix(n.command(&session{host: testHost{}}, "show").ArgsUsage, "…")] = cluster.Plural(n.Singular())
	}
	found := map[string]int{}
	var walk func(path []string, commands []*cli.Command)
	walk = func(path []string, commands []*cli.Command) {
		for _, command := range commands {
			path := append(slices.Clone(path), command.Name)
			walk(path, command.Subcommands)
			given := slices.Clone(path)
			for argument := range strings.FieldsSeq(command.ArgsUsage) {
				argument = strings.Trim(argument, "[]")
				for _, plural := range named(path, argument, words) {
					found[plural]++
					wantsNames(t, given, plural)
					if strings.HasSuffix(argument, "…") {
						wantsNames(t, append(given, "given"), plural)
					}
				}
				given = append(given, "given")
			}
			for _, flag := range command.Flags {
				name := flag.Names()[0]
				if documented, ok := flag.(cli.DocGenerationFlag); ok && documented.TakesValue() && nounOf(name) != nil {
					wantsNames(t, append(path, "--"+name), cluster.Plural(name))
				}
			}
		}
	}
	walk(nil, (&session{host: testHost{}}).app("test").Commands)
	wantsNames(t, []string{"--tenant"}, "tenants")
	for word, plural := range words {
		if found[plural] == 0 {
			t.Errorf("no command wants a %s: is the help in other words now?", word)
		}
	}
}

// named are the kinds of things that an argument names. A NAME is that of something new, and an
// ADDRESS one that the tenant does not have, but where the command's resource is what is meant. The
// TOKEN of `ciao join` is its text, which no list has.
func named(path []string, argument string, words map[string]string) (plurals []string) {
	if path[0] == "edge" { // its tokens and images are not a cluster's
		return nil
	}
	if path[0] == "undelete" && path[1] == backups.Singular() {
		return []string{deletedBackups.Plural}
	}
	if path[0] == "undelete" {
		return []string{deletions.Plural}
	}
	if path[0] == "compose" { // it takes a project's own names, which TestComposeLifecycle completes
		return nil
	}
	verb, resource := path[0], path[len(path)-1]
	for word := range strings.SplitSeq(strings.TrimSuffix(argument, "…"), "|") {
		plural := words[word]
		switch {
		case plural == "" || verb == "join":
		case word == sshKeys.argument && (resource != sshKeys.Singular() || verb == "create"):
		case word == registryLogins.argument && verb == "create":
		case word == externalIPs.argument && (verb == "add" || verb == "remove" || resource == repositories.Singular()):
		default:
			plurals = append(plurals, plural)
		}
	}
	return plurals
}

// wantsNames presses the tab key behind the words.
func wantsNames(t *testing.T, words []string, plural string) {
	t.Helper()
	var out bytes.Buffer
	Run(t.Context(), "test", slices.Concat([]string{"__complete"}, words, []string{""}), terminal.Streams{Out: &out, Err: &out})
	if !strings.Contains(out.String(), someName(plural)+"\n") {
		t.Errorf("ciao %s: it completes to %q, want names of %s", strings.Join(words, " "), out.String(), plural)
	}
}
