package workload

import "slices"

// proxyFiles maps the keys that the original ccloudvm's workloads use for a package manager's proxy
// to its configuration file. cloud-init does not know these keys.
var proxyFiles = map[string]string{"dnf": "/etc/dnf/dnf.conf", "yum": "/etc/yum.conf"}

// setProxies turns those keys into commands that run before any package is installed. The host's
// proxy needs none: ccloudvm configures it in every guest, and keeps it up to date.
func (c *cloudConfig) setProxies(ws *Workspace) {
	for key, file := range proxyFiles {
		settings, ok := c.values[key].(*object)
		if !ok {
			continue
		}
		c.keys = slices.DeleteFunc(c.keys, func(k string) bool { return k == key })
		delete(c.values, key)
		proxy, _ := settings.values["proxy"].(string)
		if proxy == "" {
			proxy, _ = settings.values["https_proxy"].(string)
		}
		if proxy == "" || proxy == ws.HTTPProxy || proxy == ws.HTTPSProxy {
			continue
		}
		if c.values["bootcmd"] == nil && !slices.Contains(c.keys, "bootcmd") {
			c.keys, c.at["bootcmd"] = append(c.keys, "bootcmd"), c.at[key]
		}
		commands, _ := c.values["bootcmd"].([]any)
		line := "proxy=" + proxy
		c.values["bootcmd"] = append(commands, []any{"sh", "-c", `grep -qxF -- "$1" "$2" || echo "$1" >> "$2"`, "sh", line, file})
	}
}
