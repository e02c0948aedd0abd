export CIAO_CONTROLLER={{shell .Controller}}
export CIAO_CLIENT_CERT_FILE={{shell .Certificate}}
export CIAO_ADMIN_CLIENT_CERT_FILE={{shell .AdminCertificate}}
export CIAO_CA_CERT_FILE={{shell .CA}}
export CIAO_TENANT_ID={{shell .Tenant}}
export CIAO_CONFIG={{shell .ClusterFile}}
{{- if .Ceph}}
export CEPH_CONF={{shell .Ceph}}
{{- end}}
{{- if .Installed}}
export PATH="$PATH":{{shell .Programs}}
{{- else}}
export PATH={{shell .Programs}}:"$PATH"
{{- end}}
