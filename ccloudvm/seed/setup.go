package seed

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ciaocloud/ciao/templates"
)

// Setup is what a machine gets in addition to its user data. It travels as a boothook in the vendor
// data, which cloud-init runs early in each boot, whatever form the user data has.
type Setup struct {
	// Files are written at the first boot, and again if they are missing.
	Files []File
	// Environment has lines that are added to /etc/environment at the first boot.
	Environment []string
	// SecretsDisk is the serial number of a virtio disk that holds a tar archive. It is unpacked
	// into a read-only tmpfs at /run/secrets in each boot.
	SecretsDisk string
	// Tiny says that the guest is the image tiny, which runs vendor data only if user data tells it
	// to.
	Tiny bool
}

// File is a file in the guest, owned by root.
type File struct {
	Path    string
	Content []byte
	Mode    fs.FileMode
}

// With returns the seed with the setup as its vendor data. An empty setup changes nothing.
func (s Seed) With(setup Setup) (Seed, error) {
	if len(setup.Files) == 0 && len(setup.Environment) == 0 && setup.SecretsDisk == "" {
		return s, nil
	}
	script, err := templates.Read("seed/setup.sh")
	if err != nil {
		return s, err
	}
	// Arguments are in base64, so no text of a user is ever parsed as shell code.
	encode := func(text string) string { return "'" + base64.StdEncoding.EncodeToString([]byte(text)) + "'" }
	var calls strings.Builder
	if setup.SecretsDisk != "" {
		fmt.Fprintf(&calls, "unpack_secrets %s\n", encode(setup.SecretsDisk))
	}
	for _, file := range setup.Files {
		fmt.Fprintf(&calls, "put_file %s %03o %s\n", encode(file.Path), file.Mode.Perm(), encode(string(file.Content)))
	}
	if len(setup.Environment) > 0 {
		fmt.Fprintf(&calls, "put_environment %s\n", encode(strings.Join(setup.Environment, "\n")+"\n"))
	}
	stamp := sha256.Sum256([]byte(s.InstanceID + calls.String()))
	s.VendorData = fmt.Appendf(nil, "#cloud-boothook\n%s\nbegin %x\n%sfinish\n", script, stamp[:16], &calls)
	if setup.Tiny {
		s.UserData, err = forTiny(s.UserData)
	}
	return s, err
}

// forTiny returns user data that makes tiny run the vendor data first, and then do what the
// original says. tiny reads only cloud-config and scripts.
func forTiny(userData []byte) ([]byte, error) {
	var document, hook yaml.Node
	var err error
	switch {
	case bytes.HasPrefix(userData, []byte("#cloud-config")):
		err = yaml.Unmarshal(userData, &document)
	case bytes.HasPrefix(userData, []byte("#!")):
		const run = `echo "$1" | base64 -d >/run/user-data && chmod +x /run/user-data && /run/user-data`
		err = yaml.Unmarshal(fmt.Appendf(nil, "runcmd: [[sh, -c, %q, sh, %q]]", run, base64.StdEncoding.EncodeToString(userData)), &document)
	}
	if err == nil {
		err = yaml.Unmarshal([]byte("bootcmd: [[sh, /run/seed/vendor-data]]"), &hook)
	}
	if err != nil {
		return nil, fmt.Errorf("user data: %w", err)
	}
	config := hook.Content[0]
	if len(document.Content) > 0 && document.Content[0].Kind == yaml.MappingNode {
		config = prependBootcmd(document.Content[0], config)
	}
	text, err := yaml.Dump(config)
	return append([]byte("#cloud-config\n"), text...), err
}

// prependBootcmd puts the commands of hook, which has only bootcmd, before those of config.
func prependBootcmd(config, hook *yaml.Node) *yaml.Node {
	commands := hook.Content[1]
	for i := len(config.Content) - 2; i >= 0; i -= 2 {
		if config.Content[i].Value != "bootcmd" {
			continue
		}
		own := config.Content[i+1]
		if own.Kind == yaml.AliasNode {
			own = own.Alias
		}
		if own.Kind == yaml.ScalarNode && own.ShortTag() == "!!str" {
			own = &yaml.Node{Content: []*yaml.Node{own}}
		}
		commands.Style, commands.Content = 0, slices.Concat(commands.Content, own.Content)
		break
	}
	// In tiny the last of two keys wins. The first one stays, because an alias may refer to it.
	config.Content = append(config.Content, hook.Content...)
	return config
}
