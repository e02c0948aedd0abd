package workload

import "fmt"

// shape is the type that cloud-init expects for a key of a cloud-config.
type shape struct {
	want string // in words
	fits func(any) bool
}

// shapes are the keys whose wrong types cloud-init reports only inside the guest, or not at all.
func shapes() map[string]shape {
	commands := shape{"a list of commands, each a string or a list of words", listOf(isCommand)}
	names := shape{"a list of strings", listOf(isText)}
	truth := shape{"true or false", isBool}
	word := shape{"text", isText}
	return map[string]shape{
		"runcmd":              commands,
		"bootcmd":             commands,
		"packages":            {"a list of package names, or of [name, version]", listOf(isPackage)},
		"users":               {"a list of users, each a name or a map", listOf(isTextOrMap)},
		"groups":              {"a list or text", func(v any) bool { return isText(v) || typeOf(v) == "a list" || isMap(v) }},
		"write_files":         {"a list of maps with path and content", listOf(hasPath)},
		"mounts":              {"a list of lists", listOf(func(v any) bool { return typeOf(v) == "a list" })},
		"ssh_authorized_keys": names,
		"ssh_keys":            {"a map of key types and keys", isMap},
		"hostname":            word,
		"fqdn":                word,
		"timezone":            word,
		"locale":              {"text or false", func(v any) bool { return isText(v) || isBool(v) }},
		"final_message":       word,
		"package_update":      truth,
		"package_upgrade":     truth,
		"disable_root":        truth,
		"apt":                 {"a map", isMap},
		"growpart":            {"a map", isMap},
		"ntp":                 {"a map", isMap},
		"chpasswd":            {"a map", isMap},
		"power_state":         {"a map", isMap},
		"ca_certs":            {"a map", isMap},
	}
}

// check finds the keys of a wrong type, all of them at once.
func check(config *cloudConfig) error {
	var problems Problems
	known := shapes()
	for _, key := range config.keys {
		v := config.values[key]
		want, ok := known[key]
		if !ok || v == nil || want.fits(v) {
			continue
		}
		what, item := describe(v, want)
		at, ok := config.at[fmt.Sprintf("%s[%d]", key, item)]
		if !ok {
			at = config.at[key]
		}
		problems.add(at, key, "must be %s, not %s", want.want, what)
	}
	return problems.err()
}

// describe says what is there instead: the type, and for a list the first item that does not fit;
// item is -1 for none.
func describe(v any, want shape) (what string, item int) {
	items, _ := v.([]any)
	if !want.fits([]any{}) { // no list at all
		return typeOf(v), -1
	}
	for i, item := range items {
		if want.fits([]any{item}) {
			continue
		}
		what = fmt.Sprintf("a list whose item %d is %s", i+1, itemType(item))
		if isMap(item) && want.fits([]any{"text"}) {
			what += "; quote text that contains a colon followed by a space"
		}
		return what, i
	}
	return typeOf(v), -1
}

func itemType(v any) string {
	if v == nil {
		return "nothing"
	}
	return typeOf(v)
}

func listOf(fits func(any) bool) func(any) bool {
	return func(v any) bool {
		items, ok := v.([]any)
		if !ok {
			return false
		}
		for _, item := range items {
			if !fits(item) {
				return false
			}
		}
		return true
	}
}

func isText(v any) bool      { _, ok := v.(string); return ok }
func isBool(v any) bool      { _, ok := v.(bool); return ok }
func isMap(v any) bool       { _, ok := v.(*object); return ok }
func isTextOrMap(v any) bool { return isText(v) || isMap(v) }

// isCommand accepts text or a list of words; a number among the words is a word.
func isCommand(v any) bool {
	words, ok := v.([]any)
	if !ok {
		return isText(v)
	}
	for _, word := range words {
		if word == nil || isMap(word) || typeOf(word) == "a list" {
			return false
		}
	}
	return len(words) > 0
}

// isPackage accepts a name, [name, version], and the packages of one manager: {snap: [lxd]}.
func isPackage(v any) bool {
	o, ok := v.(*object)
	if !ok {
		return isCommand(v)
	}
	for _, names := range o.values {
		if !listOf(isCommand)(names) {
			return false
		}
	}
	return len(o.values) > 0
}

func hasPath(v any) bool {
	o, ok := v.(*object)
	return ok && isText(o.values["path"])
}
