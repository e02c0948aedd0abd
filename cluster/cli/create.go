package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/terminal"
	"github.com/ciaocloud/ciao/internal/textfile"
)

func (s *session) create() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "Create instances, workloads, images, volumes, SSH keys, external IPs, tenants, tokens, …",
		UsageText:   "  ciao create workload web.yaml\n  ciao create instance web --instances 3 --wait",
		Subcommands: []*cli.Command{s.createInstance(), s.createWorkload(), s.createImage(), s.createVolume(), s.createSSHKey(), s.createTenant(), s.createPool(), s.createExternalIP(), s.createToken(), s.createCertificate()},
	}
}

func (s *session) createInstance() *cli.Command {
	var request api.CreateInstances
	var labels, keys, given []string
	var wait waitFlags
	return s.output.For(&cli.Command{
		Name: "instance", Aliases: []string{"instances"}, ArgsUsage: "WORKLOAD", Usage: "Create instances of a workload, all or none",
		UsageText: `  ciao create instance busybox --instances 3 --wait
  ciao create instance debian-12 --name db --ssh-key ~/.ssh/id_ed25519.pub --volume data`,
		BashComplete: s.complete(workloads),
		Flags: append([]cli.Flag{
			&cli.IntFlag{Name: "instances", Value: 1, Destination: &request.Count, Usage: "create this `NUMBER` of instances"},
			&cli.StringFlag{Name: "name", Destination: &request.Name, Usage: "`NAME` of the instance; several are called NAME-1, NAME-2, …"},
			terminal.Repeated(&cli.StringFlag{Name: "label", Usage: "give them the label `KEY=VALUE`; may be repeated"}, &labels),
			terminal.Repeated(&cli.StringFlag{Name: "ssh-key", Usage: "let this key into VMs: `NAME|./FILE`; may be repeated"}, &keys),
			terminal.Repeated(&cli.StringFlag{Name: "volume", Usage: "attach the volume `VOLUME[:TARGET[:ro]]`; may be repeated"}, &given),
		}, wait.flags()...),
		Action: listed(s, user, instanceList, func(ctx context.Context, c *client.Client, args []string, streams terminal.Streams) (created []api.Instance, err error) {
			if request.Labels, err = parseLabels(labels); err != nil {
				return nil, err
			}
			noteSelectors(streams.Err, labels)
			if err = addKeys(&request, keys); err != nil {
				return nil, err
			}
			if request.Volumes, err = parseVolumes(given); err != nil {
				return nil, err
			}
			if request.Count < 1 {
				return nil, terminal.Usage("--instances must be at least 1")
			}
			request.Workload = args[0]
			if created, err = c.CreateInstances(ctx, request); err != nil {
				return nil, hintCreate(ctx, c, request, err)
			}
			return wait.until(ctx, c, streams, "active", created, client.Active)
		}),
	})
}

// readKeys reads the lines of files with public keys.
func readKeys(files []string) ([]string, error) {
	var keys []string
	for _, name := range files {
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, fmt.Errorf("%w: --ssh-key: %w", cluster.ErrInvalid, err)
		}
		text, err := textfile.Decode(data)
		if err != nil {
			return nil, fmt.Errorf("%w: --ssh-key %s: %w", cluster.ErrInvalid, name, err)
		}
		if strings.Contains(text, "PRIVATE KEY") {
			return nil, fmt.Errorf("%w: --ssh-key %s is a private key; give the public one, %[2]s.pub", cluster.ErrInvalid, name)
		}
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				keys = append(keys, line)
			}
		}
	}
	return keys, nil
}

func (s *session) createWorkload() *cli.Command {
	return s.output.For(&cli.Command{
		Name: "workload", ArgsUsage: "[FILE…]", Usage: "Create the workloads of YAML files, or of standard input: -",
		UsageText: `  ciao create workload - <<END
  name: web
  kind: container
  image: busybox
  command: [httpd, -f]
  requirements: {vcpus: 0.5, memory_mib: 64}
  END`,
		Action: func(run *cli.Context) error {
			args := run.Args().Slice()
			if len(args) == 0 && s.templateIsFile() {
				args, s.output.Template = []string{s.output.Template}, ""
			}
			if len(args) == 0 {
				return terminal.Usage("FILE is missing; use: ciao create workload FILE…")
			}
			var files []config.Workload
			for _, name := range unique(args) {
				file, err := workloadFiles(name, run.App.Reader)
				if err != nil {
					return err
				}
				files = append(files, file...)
			}
			operator := files[0].Visibility == cluster.Public
			if slices.ContainsFunc(files, func(w config.Workload) bool { return (w.Visibility == cluster.Public) != operator }) {
				return fmt.Errorf("%s: %w: operators create public workloads, and tenants private ones: use two commands", strings.Join(args, ", "), cluster.ErrInvalid)
			}
			return s.as(operator, func(ctx context.Context, c *client.Client, _ []string, streams terminal.Streams) error {
				if operator {
					c = c.ForTenant("")
				}
				created, err := createWorkloads(ctx, c, files)
				if err != nil {
					return err
				}
				if len(created) > 1 {
					return terminal.List(streams.Out, s.output, created, workloadList)
				}
				return terminal.Show(streams.Out, s.output, created[0], workloadColumns)
			})(run)
		},
	})
}

// templateIsFile says whether -f was meant as in `ciao apply -f FILE`: a template without {{ shows
// nothing of a result.
func (s *session) templateIsFile() bool {
	return s.output.Template != "" && !strings.Contains(s.output.Template, "{{")
}

// createWorkloads makes all or, where one cannot be, none: those that were made are deleted again.
func createWorkloads(ctx context.Context, c *client.Client, files []config.Workload) (created []api.Workload, err error) {
	for _, file := range files {
		one, err := c.CreateWorkload(ctx, api.NewWorkload(file.Name, file.Visibility, file.Spec))
		if err != nil && len(files) > 1 {
			err = fmt.Errorf("workload %s: %w", file.Name, err)
			for _, made := range created {
				if undone := c.DeleteWorkload(ctx, made.ID); undone != nil {
					err = fmt.Errorf("%w; workload %s was created and stays: %w", err, made.Name, undone)
				}
			}
		}
		if err != nil {
			return nil, err
		}
		created = append(created, one)
	}
	return created, nil
}

func workloadFiles(name string, in io.Reader) ([]config.Workload, error) {
	if name == "-" {
		return config.ReadWorkloads(title(name), in)
	}
	return config.LoadWorkloads(name)
}

func (s *session) createTenant() *cli.Command {
	var request api.CreateTenant
	return s.output.For(&cli.Command{
		Name: "tenant", ArgsUsage: "NAME", Usage: "Create a tenant (operator)", UsageText: "  ciao create tenant acme",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "id", Destination: &request.ID, Usage: "`UUID` that is its id (default a new one)"},
			&cli.IntFlag{Name: "cidr-prefix-size", Destination: &request.SubnetBits, Usage: "prefix `LENGTH` of its subnets, 16 to 29 (default 24)"},
			&cli.BoolFlag{Name: "create-privileged-containers", Destination: &request.PrivilegedContainers, Usage: "allow it privileged containers, which can control their node"},
		},
		Action: shown(s, operator, tenantColumns, func(ctx context.Context, c *client.Client, args []string, _ terminal.Streams) (api.Tenant, error) {
			request.Name = args[0]
			return c.CreateTenant(ctx, request)
		}),
	})
}
