package seed

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/yamlfile"
)

// Problem is one thing wrong with cloud-config, at a place in it.
type Problem struct {
	Line, Column int    // from 1
	Field        string // such as "runcmd[2]", or "" for the whole
	Text         string
}

func (p *Problem) Error() string {
	if p.Field == "" {
		return fmt.Sprintf("cloud-config, line %d, column %d: %s", p.Line, p.Column, p.Text)
	}
	return fmt.Sprintf("cloud-config, line %d, column %d: %s %s", p.Line, p.Column, p.Field, p.Text)
}

// IsCloudConfig tells whether user data is cloud-config by its first line.
func IsCloudConfig(userData []byte) bool {
	first, _, _ := bytes.Cut(userData, []byte("\n"))
	return strings.TrimRight(string(first), " \t\r") == "#cloud-config"
}

// missedHeader is #cloud-config with a typo, or below a comment: cloud-init ignores all of such a
// file. The other kinds of user data begin with #! or ## template.
var missedHeader = lazyregexp.New(`^(?i:#( +cloud[-_ ]?|cloud[_ ]?)config\s|#([ \t].*)?\r?\n\s*(#.*\n\s*)*#cloud-config\s)`)

// ValidateUserData finds mistakes in user data of any kind that would show only inside the guest.
func ValidateUserData(userData []byte) error {
	switch {
	case len(userData) == 0:
	case IsCloudConfig(userData):
		return Validate(userData)
	case !bytes.HasPrefix(userData, []byte("#")), missedHeader.Match(userData):
		return errors.New("must begin with the line #cloud-config, or with #! for a script")
	}
	return nil
}

// shape is a set of node kinds.
type shape uint8

const (
	text shape = 1 << iota
	flag
	list
	mapping
)

func (s shape) String() string {
	var names []string
	for i, name := range []string{"text", "true or false", "a list", "a mapping"} {
		if s&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " or ")
}

// shapes are the top-level keys for which cloud-init accepts a wrong type silently and sets the
// machine up in part. cloud-init itself judges all other keys.
func shapes() map[string]shape {
	return map[string]shape{
		"apt": mapping, "bootcmd": list, "ca_certs": mapping, "chpasswd": mapping, "datasource": mapping, "datasource_list": list,
		"disable_root": flag, "disk_setup": mapping, "final_message": text, "fqdn": text, "fs_setup": list,
		"groups": text | list | mapping, "growpart": mapping, "hostname": text, "locale": text | flag, "manage_etc_hosts": flag | text,
		"mounts": list, "ntp": mapping, "output": mapping, "package_reboot_if_required": flag, "package_update": flag,
		"package_upgrade": flag, "packages": list, "phone_home": mapping, "power_state": mapping, "preserve_hostname": flag,
		"reporting": mapping, "resize_rootfs": flag | text, "rsyslog": mapping, "runcmd": list, "snap": mapping,
		"ssh_authorized_keys": list, "ssh_deletekeys": flag, "ssh_genkeytypes": list, "ssh_import_id": list, "ssh_keys": mapping,
		"ssh_pwauth": flag | text, "swap": mapping, "timezone": text, "user": text | mapping, "users": list | text | mapping,
		"write_files": list, "yum_repos": mapping,
	}
}

// Validate checks cloud-config: it must be YAML, a mapping, and the well-known keys must have their
// types. The error joins the first twenty of type [*Problem].
func Validate(cloudConfig []byte) error {
	source := lineEnds.Replace(string(cloudConfig))
	documents, err := parse(source)
	if problems, ok := errors.AsType[yamlfile.Problems](err); ok {
		return &Problem{Line: problems[0].Line, Column: problems[0].Column, Text: problems[0].Message()}
	}
	var c checker
	switch {
	case err != nil:
		return fmt.Errorf("cloud-config: %w", err)
	case len(documents) == 0: // nothing but comments
	case len(documents) > 1:
		c.add(documents[1].Root(), "", secondDocument)
	case documents[0].Root().Kind != yaml.MappingNode:
		c.add(documents[0].Root(), "", "must be a mapping of keys to values")
	default:
		c.emptyDocuments(source, documents[0].Root())
		c.keys(documents[0].Root())
		c.types(documents[0].Root())
	}
	return errors.Join(c.problems...)
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// cloud-init reads with PyYAML, which accepts three things that YAML forbids: a bare dash in a flow
// collection, as in [wget, -O, -], escaped surrogates, and a comment without a space before it.
var (
	bareDash     = lazyregexp.New(`-([,\]}])`)
	surrogate    = lazyregexp.New(`\\u[dD]`)
	gluedComment = lazyregexp.New(`(["'\[\]{},])#`)
)

// parse accepts what cloud-init does. The documents have the right shape, but some text is changed.
func parse(source string) ([]yamlfile.Document, error) {
	source = surrogate.ReplaceAllString(bareDash.ReplaceAllString(source, "_$1"), `\u0`)
	documents, err := yamlfile.Parse(source)
	if err != nil && gluedComment.MatchString(source) {
		if spaced, again := yamlfile.Parse(gluedComment.ReplaceAllString(source, "$1 #")); again == nil {
			return spaced, nil
		}
	}
	return documents, err
}

const secondDocument = "a second document begins; cloud-config has one"

type checker struct{ problems []error }

func (c *checker) add(n *yaml.Node, field, text string) {
	if len(c.problems) < yamlfile.MaxProblems {
		c.problems = append(c.problems, &Problem{Line: n.Line, Column: n.Column, Field: field, Text: text})
	}
}

// emptyDocuments reports a line --- after the content: cloud-init refuses even an empty document.
func (c *checker) emptyDocuments(source string, root *yaml.Node) {
	for i, line := range strings.Split(source, "\n") {
		if i >= root.Line && strings.HasPrefix(line+" ", "--- ") {
			c.add(&yaml.Node{Line: i + 1, Column: 1}, "", secondDocument)
		}
	}
}

// keys reports keys that are not text, and those of which cloud-init would silently keep the last.
func (c *checker) keys(n *yaml.Node) {
	lines := map[string]int{}
	for i, child := range n.Content {
		c.keys(child)
		if n.Kind != yaml.MappingNode || i%2 == 1 || child.Kind == yaml.AliasNode {
			continue
		}
		if child.Kind != yaml.ScalarNode {
			c.add(child, "", "a key must be text: put quotes around text that begins with { or [")
		} else if first, twice := lines[child.Value]; twice {
			c.add(child, "", fmt.Sprintf("the key %.100q is given twice; first in line %d", child.Value, first))
		} else {
			lines[child.Value] = child.Line
		}
	}
}

func (c *checker) types(root *yaml.Node) {
	known := shapes()
	for pair := range slices.Chunk(root.Content, 2) {
		key, value := pair[0].Value, pair[1]
		switch want := known[key]; {
		case want == 0 || kind(value) == 0 || pair[0].Style != 0: // quoted keys come from programs
		case kind(value)&want == 0:
			c.add(value, key, "must be "+want.String())
		case key == "runcmd" || key == "bootcmd":
			c.commands(key, value)
		case key == "write_files":
			c.files(value)
		}
	}
}

// commands refuses what cloud-init's shellify refuses, which would drop all commands: an item that
// is neither a line of shell nor a list of words.
func (c *checker) commands(key string, n *yaml.Node) {
	for i, item := range n.Content {
		field := fmt.Sprintf("%s[%d]", key, i)
		switch k := kind(item); {
		case k&(text|list) == 0 && (item.Kind != yaml.ScalarNode || item.ShortTag() != "!!null"):
			c.add(item, field, "must be a line of shell or a list of words (quote it if it contains a colon followed by a space)")
		case k == list:
			for j, word := range item.Content {
				if kind(word)&(text|flag) == 0 {
					c.add(word, fmt.Sprintf("%s[%d]", field, j), "must be text")
				}
			}
		}
	}
}

func (c *checker) files(n *yaml.Node) {
	for i, item := range n.Content {
		field := fmt.Sprintf("write_files[%d]", i)
		if item.Kind != yaml.MappingNode {
			c.add(item, field, "must be a mapping")
			continue
		}
		found := false
		for pair := range slices.Chunk(item.Content, 2) {
			found = found || pair[0].Value == "path"
		}
		if !found {
			c.add(item, field, "has no path")
		}
	}
}

// kind returns the shape of a node. It is 0 for null, and for nodes with an anchor, a tag or an
// alias, which are left to cloud-init.
func kind(n *yaml.Node) shape {
	switch {
	case n.Anchor != "" || n.Style&yaml.TaggedStyle != 0 || n.Kind == yaml.AliasNode:
		return 0
	case n.Kind == yaml.SequenceNode:
		return list
	case n.Kind == yaml.MappingNode:
		return mapping
	case n.ShortTag() == "!!null":
		return 0
	case n.ShortTag() == "!!bool":
		return flag
	}
	return text
}
