#cloud-config
# What a machine gets in place of its workload's cloud-config when its disk is a copy of another one's: an identity of its own.
# cloud-init takes it for a new machine, and applies this once. The machine identity stands on the kernel's command line, too, where
# ccloudvm gives it one: then nothing has seen the old.
hostname: {{yaml .Hostname}}
manage_etc_hosts: false
ssh_pwauth: false
ssh_keys:
  ed25519_private: {{yaml .HostKey.PrivatePEM}}
  ed25519_public: {{yaml .HostKey.PublicLine}}
users:
- name: {{yaml .User}}
  ssh_authorized_keys: [{{yaml .PublicKey}}]
apt: {preserve_sources_list: true}
bootcmd:
- [cloud-init-per, instance, identity, sh, -c, {{yaml .Identity}}, identity, {{yaml .MachineID}}, {{yaml .User}}, {{yaml .PublicKey}}]
