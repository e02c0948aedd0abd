package othertools

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/internal/terminal"
)

// A Flag is a flag of another tool. With none of Use, Convert and Instead, it asks for what ciao
// does anyway.
type Flag struct {
	// Names are its spellings, as in "-l|--selector=app=web". An equals sign means that it takes a
	// value, and an example follows.
	Names string
	// Use is ciao's flag, to which the value is appended.
	Use string
	// Convert returns ciao's flags for a value.
	Convert func(value string) ([]string, error)
	// Instead refuses the flag, and says what to do.
	Instead string
	// Overrides is set if it removes the habit's Default. A flag of the same name always does.
	Overrides bool
}

func (f Flag) takesValue() bool { return strings.Contains(f.Names, "=") }

// same returns flags that mean the same in ciao, which knows them by their last name.
func same(all ...string) (flags []Flag) {
	for _, names := range all {
		spellings, _, _ := strings.Cut(names, "=")
		flags = append(flags, Flag{Names: names, Use: spellings[strings.LastIndex(spellings, "|")+1:]})
	}
	return flags
}

// commonFlags are accepted by all habits.
func commonFlags() []Flag {
	return same("--context=", "--controller=", "--cert=", "--ca-cert=", "-n|--namespace|--tenant=", "-A|--all-namespaces|--admin", "-h|--help")
}

// typedFlag is a flag on a command line. Its Names are empty if it is unknown.
type typedFlag struct {
	Flag
	name, value string
	problem     string
}

// selects reports whether the flag selects the cluster or the tenant.
func (f typedFlag) selects() bool {
	return f.Use != "--help" && slices.ContainsFunc(commonFlags(), func(common Flag) bool { return common.Names == f.Names })
}

// readFlags reads the flag at the start of args, or several short ones behind one hyphen.
func readFlags(args []string, known []Flag, unknownWithValue bool) (flags []typedFlag, left []string) {
	for word, left := args[0], args[1:]; ; {
		name, value, hasValue := strings.Cut(word, "=")
		if word[1] != '-' && len(name) > 2 {
			name, value, hasValue = word[:2], word[2:], true
		}
		f := typedFlag{name: name, value: value}
		if at := slices.IndexFunc(known, func(k Flag) bool { names, _, _ := strings.Cut(k.Names, "="); return oneOf(names, name) }); at >= 0 {
			f.Flag = known[at]
		}
		switch {
		case f.Names == "":
			if unknownWithValue && !hasValue && len(left) > 0 && !strings.HasPrefix(left[0], "-") {
				left = left[1:]
			}
		case f.takesValue() && !hasValue && len(left) > 0:
			f.value, left = left[0], left[1:]
		case f.takesValue() && !hasValue:
			f.problem = "it needs a value"
		case !f.takesValue() && hasValue && word[len(name)] != '=' && value[0] != '-':
			flags, word = append(flags, f), "-"+value
			continue
		case !f.takesValue() && hasValue && value != "true":
			f.problem = "it takes no value"
		}
		return append(flags, f), left
	}
}

// translate returns ciao's flags for a known one.
func (f typedFlag) translate() ([]string, error) {
	switch problem := cmp.Or(f.Instead, f.problem); {
	case problem != "":
		return nil, errors.New(problem)
	case f.Convert != nil:
		return f.Convert(f.value)
	case f.Use != "" && f.takesValue():
		return []string{f.Use, f.value}, nil
	}
	return strings.Fields(f.Use), nil
}

// translateFlags returns ciao's flags for all that were typed for command.
func (m *match) translateFlags(command string) (flags []string, err error) {
	standard := strings.Fields(m.Default)
	for _, f := range m.flags {
		if f.Names == "" {
			hint := FlagHints()[strings.TrimPrefix(command, "ciao ")+" "+f.name]
			if hint != "" {
				hint = "; use " + hint
			}
			return nil, terminal.Usage("unknown flag: %s%s; `%s --help` shows the flags", f.name, hint, command)
		}
		words, err := f.translate()
		if err != nil {
			return nil, terminal.Usage("%s: %w", f.name, err)
		}
		if f.Overrides || len(words) > 0 && slices.Contains(standard, words[0]) {
			standard = nil
		}
		flags = append(flags, words...)
	}
	return append(standard, flags...), nil
}

// selection returns ciao's flags that select the cluster and the tenant.
func (m *match) selection() (flags []string) {
	for _, f := range m.flags {
		if words, err := f.translate(); err == nil && f.selects() {
			flags = append(flags, words...)
		}
	}
	return flags
}

// outputFlags are the output formats of Docker and kubectl, and ciao's own.
func outputFlags() []Flag {
	return append(same("--template={{.}}"), Flag{Names: "--format=json", Convert: format}, Flag{Names: "-o|--output=json", Convert: output})
}

// listFlags are the flags of Docker's and kubectl's lists, and those of ciao's.
func listFlags() []Flag {
	return slices.Concat(outputFlags(), same("-w|--watch", "--search=web", "--sort=name", "--limit=1", "--offset=1"), []Flag{
		{Names: "-a|--all", Overrides: true},
		{Names: "--no-trunc"},
		{Names: "-q|--quiet", Use: "--template {{.id}}"},
		{Names: "-f|--filter={{.}}", Convert: filter},
		{Names: "--sort-by=age", Instead: "use --sort with the title of a column"},
		{Names: "--show-labels", Instead: "use -o json, which includes the labels"},
		{Names: "--no-headers", Instead: "use --template, which prints no header"},
	})
}

// instanceListFlags add the filters that instances have, and some other kinds.
func instanceListFlags() []Flag {
	return append(listFlags(), Flag{Names: "--state=active", Use: "--state"}, Flag{Names: "--selector|-l|--label=tier=front", Convert: labels})
}

// waitFlags are ciao's flags for waiting.
func waitFlags() []Flag { return same("--wait", "--timeout=1m") }

// dockerFields are the fields of Docker's templates whose names differ from ours by more than case.
var dockerFields = strings.NewReplacer(".Names", ".name", ".Repository", ".name", ".State.Status", ".state",
	".NetworkSettings.IPAddress", "index .addresses 0")

// format converts Docker's --format.
func format(value string) ([]string, error) {
	switch {
	case strings.HasPrefix(value, "table "):
		return nil, errors.New("a template prints no header; remove the word table")
	case strings.Contains(value, "{{"):
		return []string{"--template", dockerFields.Replace(value)}, nil
	}
	return []string{"--output", value}, nil
}

// output converts kubectl's --output.
func output(value string) ([]string, error) {
	switch kind, _, _ := strings.Cut(value, "="); kind {
	case "name":
		return []string{"--template", "{{.name}}"}, nil
	case "jsonpath", "custom-columns", "go-template":
		return nil, errors.New("use --template with a Go template, such as '{{.name}}'")
	}
	return []string{"--output", value}, nil
}

// labels converts a label selector.
func labels(selector string) (flags []string, err error) {
	for label := range strings.SplitSeq(selector, ",") {
		key, value, found := strings.Cut(label, "=")
		if !found || strings.ContainsAny(key, "! ") {
			return nil, errors.New("ciao selects labels only by KEY=VALUE")
		}
		flags = append(flags, "--label", key+"="+strings.TrimPrefix(value, "="))
	}
	return flags, nil
}

// filter converts Docker's --filter. A template is not a filter, so it must be meant for ciao's -f.
func filter(value string) ([]string, error) {
	states := map[string]string{"running": "active", "exited": "stopped,exited", "created": "pending,scheduled,starting", "dead": "failed"}
	switch key, wanted, _ := strings.Cut(value, "="); {
	case strings.Contains(value, "{{"):
		return format(value)
	case key == "status" && states[wanted] != "":
		return []string{"--state", states[wanted]}, nil
	case key == "label" && strings.Contains(wanted, "="):
		return []string{"--label", wanted}, nil
	}
	return nil, errors.New("ciao filters by status=running|exited|created|dead and label=KEY=VALUE; --search finds words in names and other fields")
}

// memory converts Docker's --memory.
func memory(value string) ([]string, error) {
	mib, err := terminal.MiB(strings.TrimRight(value, "bB"), "B") // Docker reads 512mb as 512 MiB
	return []string{"--memory-mib", strconv.FormatInt(mib, 10)}, err
}

// condition converts kubectl's wait --for.
func condition(value string) ([]string, error) {
	goals := map[string]string{"condition=ready": "ready", "delete": "deleted"}
	return []string{"--for", cmp.Or(goals[strings.ToLower(value)], value)}, nil
}

// byTime accepts kubectl's --sort-by for the order that events have anyway.
func byTime(field string) ([]string, error) {
	if !strings.Contains(field, "Timestamp") {
		return nil, errors.New("events are always listed oldest first")
	}
	return nil, nil
}
