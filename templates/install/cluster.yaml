# The settings of this machine's ciao daemons. What you add or change here stays when `ciao init` or `ciao join` runs
# again; the manual has all keys (docs/reference/cluster-file.md).
api_version: {{.Version}}
name: {{yaml .Name}}
pki:
  directory: {{yaml .PKI}}
scheduler:
  directory: {{yaml .Scheduler}}
  placement: {{.Placement}}
controller:
  directory: {{yaml .Controller}}
launcher:
  directory: {{yaml .Launcher}}
  docker: {{yaml .Docker}}
network:
  underlay: {{yaml .Underlay}}
  external: {{.External}}
  # The launcher keeps these ports open in the machine's firewall.
  open: [8890/udp]
