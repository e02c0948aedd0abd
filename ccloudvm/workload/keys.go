package workload

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// configKeys are the keys that cloud-init knows at the top of a cloud-config, by its schema
// (cloud-init schema --help), and two that workloads of the original ccloudvm had.
var configKeys = strings.Fields(`
allow_public_ssh_keys ansible apk_repos apt apt_pipelining apt_reboot_if_required apt_update apt_upgrade authkey_hash autoinstall
bootcmd byobu_by_default ca-certs ca_certs chef chpasswd cloud_config_modules cloud_final_modules cloud_init_modules
create_hostname_file datasource datasource_list device_aliases disable_ec2_metadata disable_root disable_root_opts disk_setup drivers
fan final_message fqdn fs_setup groups growpart grub-dpkg grub_dpkg hostname keyboard landscape launch-index locale
locale_configfile lxd manage_etc_hosts manage_resolv_conf mcollective merge_how merge_type migrate mount_default_fields mounts
no_ssh_fingerprints ntp output package_reboot_if_required package_update package_upgrade packages password phone_home power_state
prefer_fqdn_over_hostname preserve_hostname puppet random_seed reporting resize_rootfs resolv_conf rh_subscription rpi rsyslog
runcmd salt_minion snap spacewalk ssh ssh_authorized_keys ssh_deletekeys ssh_fp_console_blacklist ssh_genkeytypes ssh_import_id
ssh_key_console_blacklist ssh_keys ssh_publish_hostkeys ssh_pwauth ssh_quiet_keygen swap system_info timezone ubuntu_advantage
ubuntu_pro updates user users vendor_data version wireguard write_files yum_repo_dir yum_repos zypper
dnf yum`)

// unknownKeys finds the keys that cloud-init would pass over. Those that look like a known one are
// misspelt; others may belong to a newer cloud-init.
func unknownKeys(config *cloudConfig) (misspelt, others Problems) {
	for _, key := range config.keys {
		if slices.Contains(configKeys, key) || strings.HasPrefix(key, "x-") {
			continue
		}
		if len(misspelt)+len(others) == yamlfile.MaxProblems {
			others.add(config.at[key], key, "stopped after %d unknown keys; there are more", yamlfile.MaxProblems)
			break
		}
		// package is short for many
		alike := slices.DeleteFunc(slices.Clone(configKeys), func(known string) bool { return len(known) > len(key)+4 })
		near := yamlfile.Nearest(strings.ReplaceAll(key, "-", "_"), alike)
		switch {
		case slices.Contains(yamlfile.Keys(specFile{}), key):
			misspelt.add(config.at[key], key, "belongs in the specification, above the --- line that starts the cloud-config")
		case len(near) > 0:
			misspelt.add(config.at[key], key, "cloud-init has no such key; did you mean %s?", strings.Join(near, " or "))
		default:
			others.add(config.at[key], key, "cloud-init has no such key and will ignore it")
		}
	}
	return misspelt, others
}
