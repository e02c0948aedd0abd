package workload

import (
	"slices"
	"strings"
)

// mergeLogin folds everything that the cloud-config says about the login user into the first entry
// of users, which is ccloudvm's. cloud-init would ignore whatever that entry sets already, and give
// top-level keys to root or to the image's default user.
//
// The shell is returned instead of merged: it may not be installed yet, and sshd would refuse the
// login until it is.
func (c *cloudConfig) mergeLogin(name string) (shell string) {
	var login *object
	add := func(entry *object) {
		for _, written := range entry.keys {
			key, value := strings.ReplaceAll(written, "-", "_"), entry.values[written]
			switch key {
			case "shell":
				shell, _ = value.(string)
			case "ssh_authorized_keys":
				login.set(key, distinct(items(login.values[key]), items(value)))
			case "groups":
				login.set(key, distinct(commaItems(login.values[key]), commaItems(value)))
			case "sudo": // ccloudvm needs its rule, and the last one that matches wins
				login.set(key, distinct(items(value), items(login.values[key])))
			default:
				login.set(key, value)
			}
		}
	}
	var users []any
	for _, user := range items(c.values["users"]) {
		switch entry, _ := user.(*object); {
		case entry == nil || entry.values["name"] != name:
			users = append(users, user)
		case login == nil:
			login, users = entry, append(users, user)
		default:
			add(entry)
		}
	}
	if login == nil {
		return ""
	}
	c.values["users"] = users
	if entry, ok := c.values["user"].(*object); ok && entry.values["name"] == name {
		add(entry)
	}
	if keys := c.values["ssh_authorized_keys"]; keys != nil {
		add(&object{keys: []string{"ssh_authorized_keys"}, values: map[string]any{"ssh_authorized_keys": keys}})
	}
	return shell
}

// LoginShell returns the shell that the cloud-config chooses for the login user, or "".
func (w *Workload) LoginShell(ws Workspace) (string, error) {
	merged, err := w.merged(&ws, Source{}, Source{}, nil)
	if err != nil {
		return "", err
	}
	own := &object{keys: []string{"name"}, values: map[string]any{"name": ws.User}}
	merged.values["users"] = append([]any{own}, items(merged.values["users"])...)
	return merged.mergeLogin(ws.User), nil
}

// items returns a value as a list. cloud-init also accepts a single string, or a map's keys.
func items(v any) (list []any) {
	switch v := v.(type) {
	case []any:
		return v
	case string:
		return []any{v}
	case *object:
		for _, key := range v.keys {
			list = append(list, key)
		}
	}
	return list
}

// commaItems is items for a value that may be written as "a, b".
func commaItems(v any) (list []any) {
	text, ok := v.(string)
	if !ok {
		return items(v)
	}
	for _, item := range strings.Fields(strings.ReplaceAll(text, ",", " ")) {
		list = append(list, item)
	}
	return list
}

// distinct concatenates lists. Of equal strings, the last one stays.
func distinct(lists ...[]any) []any {
	all := []any{}
	for _, item := range slices.Concat(lists...) {
		if text, ok := item.(string); ok {
			all = slices.DeleteFunc(all, func(had any) bool { return had == text })
		}
		all = append(all, item)
	}
	return all
}
