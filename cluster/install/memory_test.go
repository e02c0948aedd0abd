package install_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/install"
	"github.com/ciaocloud/ciao/cluster/install/supervise"
	"github.com/ciaocloud/ciao/internal/require"
)

type oneController struct {
	supervise.Supervisor
	stopped, outdated bool
}

func (c oneController) Keeps(supervise.Daemon) bool { return !c.outdated }

func (c oneController) Status(context.Context) ([]supervise.Status, error) {
	return []supervise.Status{{Name: "controller", Running: !c.stopped}}, nil
}

func TestMemoryGuard(t *testing.T) {
	a, member := apiservertest.New(t), install.Member{Directory: t.TempDir()}
	settings := config.Controller{Directory: t.TempDir()}
	text := "api_version: " + config.Version + "\nname: lab\nnetwork: {underlay: eth0}\nscheduler: {addresses: [\"127.0.0.1:8888\"]}\npki: {directory: " + member.PKI().Directory + "}\n"
	for _, file := range []string{member.ClusterFile(), member.PKI().CAFile(), member.PKI().CertificateFile(config.ControllerCertificate), settings.NodesFile()} {
		require.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)))
	}
	_, err := member.Daemons(os.Args[0])
	require.NoError(t, err)
	operator := client.Config{Controller: a.Address, Certificate: a.Operator(), CA: a.CA()}
	type guard = install.MemoryGuard
	for name, c := range map[string]struct {
		change func(*guard)
		want   string // in the refusal
	}{
		"no restart":    {func(g *guard) { g.NewClusterFile = text }, ""},
		"new setting":   {func(g *guard) { g.NewClusterFile = text + "time_scale: 2\n" }, `"time_scale: 2"`},
		"new binary":    {func(g *guard) { g.NewProgram = true }, "tenant blue"},
		"edited before": {func(g *guard) { g.Supervisor = oneController{outdated: true} }, "run `halt`"},
		"no answer":     {func(g *guard) { g.NewProgram, g.Operator.Certificate = true, member.ClusterFile() }, "cannot list"},
		"stopped":       {func(g *guard) { g.NewProgram, g.Supervisor = true, oneController{stopped: true} }, ""},
		"store on disk": {func(g *guard) { g.NewProgram, g.Controller.Directory = true, t.TempDir() }, ""},
		"no user data":  {func(g *guard) { g.NewProgram, g.Recreated = true, []string{"tenant blue", "tenant green"} }, ""},
	} {
		g := guard{Member: member, Controller: settings, Supervisor: oneController{}, Program: os.Args[0], Operator: operator, Stop: "halt"}
		c.change(&g)
		if err := g.Check(t.Context()); (err == nil) != (c.want == "") || err != nil && !errors.Is(err, cluster.ErrConflict) || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}
