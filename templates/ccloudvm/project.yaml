# `ccloudvm up` creates or starts this directory's VM, and `ccloudvm down` stops it.
version: 1
inherits: dev
{{- if .Tools}}
tools:
{{- range .Tools}}
  {{printf "%-20s" (printf "%s: %q" .Name .Version)}}  # {{.Source}}
{{- end}}
{{- else}}
# tools: {node: "24"}
{{- end}}
{{- if .Packages}}
packages: [{{.Packages}}]
{{- end}}
vm:
  # The size follows the host's, unless you set cpus and mem_mib here.
  mounts: [{path: ., virtiofs: true}]
  # To make it a sandbox that reaches only the sources of its tools:
  # egress: [{{.Egress}}]
project:
  localhost: true
{{- if .GuestOnly}}
  # Directories that stay on the guest's own, faster disk.
  guest_only: [{{.GuestOnly}}]
{{- end}}
{{- if .Services}}
  services: [{{.Services}}]
{{- end}}
{{- if .EnvSamples}}
  # Commands get the variables of these files, until you write a .env.
  env_samples: [{{.EnvSamples}}]
{{- end}}
{{- if .DevContainer}}
  devcontainer: {{.DevContainer}}
{{- else}}
  # Commands that run in the guest at every `up`. A final & marks a server.
  up:
{{- template "commands" .Up}}
{{- if not .HasServer}}
  # No server was found. Add yours like this:
  # - python3 -m http.server 8000 &
{{- end}}
{{- if .Try}}
  # Guesses. If one fails, `up` only warns.
  try:
{{- template "commands" .Try}}
{{- end}}
{{- if .Migrate}}
  # These run before the servers, and can change only the VM's services and new SQLite files.
  migrate:
{{- template "commands" .Migrate}}
{{- end}}
{{- end}}
{{- range .Comments}}
# {{.}}
{{- end}}
{{define "commands"}}
{{- range .}}
{{- if .LeftOut}}
  # - {{.Text}}  # {{.LeftOut}}
{{- else}}
  - {{.Text}}
{{- end}}
{{- end}}
{{- end -}}
