package cli

import (
	"github.com/urfave/cli/v2"
)

func (s *session) create() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "Create instances, workloads, images, volumes, SSH keys, external IPs, tenants, tokens, …",
		UsageText:   "  ciao create workload web.yaml\n  ciao create instance web --instances 3 --wait",
		Subcommands: s.subcommands("create"),
	}
}

func (s *session) update() *cli.Command {
	return &cli.Command{
		Name: "update", Usage: "Change instances, volumes, images, jobs, secrets, services, tenants, users, quotas, …", UsageText: "  ciao update quota acme instances 50\n  ciao update image web-2 --name web",
		Subcommands: s.subcommands("update", s.updateQuota(), s.updateIngress()),
	}
}

func (s *session) delete() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "Delete instances, workloads, images, volumes, external IPs, tenants, nodes, …",
		UsageText:   "  ciao delete instance web-1 web-2 --wait\n  ciao delete volume data",
		Subcommands: s.subcommands("delete", s.deleteEvents()),
	}
}

func (s *session) list() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "List instances, workloads, nodes, …",
		UsageText:   "  ciao list instances --state failed -o wide",
		Subcommands: s.subcommands("list", s.listQuotas(), s.listRevisions(), s.listFiles(), s.listTraces(), s.listEvents(), s.listAudit()),
	}
}

func (s *session) show() *cli.Command {
	return &cli.Command{
		Name: "show", Usage: "Show details of instances, workloads, nodes, …", UsageText: "  ciao show instance web-1\n  ciao show volume data -o json",
		Subcommands: s.subcommands("show", s.showIngress(), s.showTrace()),
	}
}

func (s *session) attach() *cli.Command {
	return &cli.Command{
		Name: "attach", Usage: "Attach external IPs, volumes and security groups to instances", UsageText: "  ciao attach volume data db --wait\n  ciao attach external-ip lab web-1",
		Subcommands: s.subcommands("attach"),
	}
}

func (s *session) detach() *cli.Command {
	return &cli.Command{
		Name: "detach", Usage: "Detach external IPs, volumes and security groups from instances", UsageText: "  ciao detach volume data --wait\n  ciao detach external-ip 198.51.100.17",
		Subcommands: s.subcommands("detach"),
	}
}
