package compose

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config/machine"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// On the user's machine, a mounted path that does not exist is an empty folder, as in Docker. In an
// upload it may as well have been forgotten, so it becomes an empty volume only if it looks like a
// place for data.

// MainFiles returns the Compose files among uploaded ones, if they have the usual names.
func MainFiles(has func(name string) bool) (names []string) {
	for _, usual := range [][]string{cli.DefaultFileNames, cli.DefaultOverrideFileNames} {
		at := slices.IndexFunc(usual, has)
		if at < 0 {
			break
		}
		names = append(names, usual[at])
	}
	return names
}

// contentTarget matches the places where images expect configuration or code.
var contentTarget = lazyregexp.New(`^/(etc|usr/local/etc|usr/share/nginx|usr/src|docker-entrypoint[^/]*|run/secrets)(/|$)|^/(app|code|src|workspace)$`)

// looksLikeFile reports whether a mount's names are those of a file, such as nginx.conf, .env or
// Caddyfile.
func looksLikeFile(m *mount) bool {
	return slices.ContainsFunc([]string{filepath.Base(m.Source), path.Base(m.Target)}, func(name string) bool {
		return strings.Contains(strings.TrimSuffix(strings.TrimPrefix(name, "."), ".d"), ".") || strings.HasSuffix(name, "file") || name == ".env"
	})
}

// tooLong reports whether an upload names a path that it cannot have. Work on a path grows with the
// square of its depth.
func (r *report) tooLong(path string) bool { return r.upload != nil && !machine.Plausible(path) }

const pathTooLong = "the path is too long or too deep; shorten it"

// worded chooses a text. The user of an upload has no shell, and no machine that the files are on.
func (r *report) worded(local, uploaded string) string {
	if r.upload != nil {
		return uploaded
	}
	return local
}

// whereToSet names the places that a variable can come from.
func (r *report) whereToSet() string { return r.worded(".env or in the environment", ".env") }

// ownUpload reports whether the cluster has the project's copy of a read-only folder.
func (t *translator) ownUpload(path string) bool {
	return slices.ContainsFunc(t.copies, func(c Copy) bool { return !c.Volume && c.Project == t.name && c.isNamedFor(t.hostName(path)) })
}

// classifyUploaded completes the description of a path that an upload lacks, and reports whether it
// is such a path.
func (t *translator) classifyUploaded(path string, found *hostPath) bool {
	if t.upload == nil {
		return false
	}
	switch omitted := t.upload.Omitted(path); {
	case omitted == cluster.OmittedFile:
		found.kind, found.kept = regularFile, true
	case omitted == cluster.OmittedEmpty:
		found.kind = emptyFolder
	case omitted == cluster.OmittedFolder:
		found.kind, found.kept = fullFolder, true
	case found.info != nil && (!found.info.IsDir() || t.hasContent(path)):
		for _, f := range t.upload.Files(path) {
			if bytes.Contains(f.Content, []byte(cluster.Withheld)) {
				found.withheld = f.Name
			}
		}
		return false
	case t.ownUpload(path) && !strings.Contains(strings.TrimSuffix(filepath.Base(path), ".d"), "."): // it may be a large file
		found.kind, found.kept = fullFolder, true
	default:
		found.kind = absent
	}
	return true
}

// hasContent reports whether an uploaded folder has content of its own. The project's directory
// always has the Compose file and its env files.
func (t *translator) hasContent(path string) bool {
	_, holdsProject := machine.Below(path, t.WorkingDir)
	return !holdsProject || slices.ContainsFunc(t.upload.Files(path), func(f cluster.SourceFile) bool { return !t.texts[t.upload.Path(f.Name)] })
}

// acceptUploaded refuses a mount that would lack content because of the way in which its project
// was uploaded or stored, and reports whether it did not.
func (s *service) acceptUploaded(m *mount) bool {
	t, name := s.t, s.t.hostName(m.Source)
	if t.upload == nil {
		return true
	}
	if host := t.inspect(m.Source); host.kind != absent {
		if host.withheld != "" {
			t.refuse(m.key, "%s would show %s, whose secret is not stored; upload that file again", name, host.withheld)
		}
		return host.withheld == ""
	}
	why := ""
	switch {
	case !t.settled || t.force || t.hasVolume(m.store.path) && (m.store.path == m.Source || !looksLikeFile(m)):
		return true
	case looksLikeFile(m):
		why = "it looks like a file"
	case !m.store.writable:
		why = "no service writes to it"
	case contentTarget.MatchString(m.Target) || t.inspect(m.Source).info != nil:
		why = "an empty folder would hide what the image has at " + m.Target
	default:
		return true
	}
	t.refuse(m.key, "%s", t.lacking(m, name+" was not uploaded, and "+why+"; upload it, or force the deployment to mount an empty folder"+s.orGrant(m)))
	return false
}

// lacking returns the error for a mount whose source is absent.
func (t *translator) lacking(m *mount, text string) error {
	if t.upload == nil {
		return errors.New(text)
	}
	return missingMount{&machine.MissingError{Name: machine.NameIn(t.upload.Dir(), m.Source)}, text}
}

// missingMount rewords a MissingError.
type missingMount struct {
	err  *machine.MissingError
	text string
}

func (m missingMount) Error() string { return m.text }
func (m missingMount) Unwrap() error { return m.err }

// missingIn returns the name of the file that the arguments of a message report as not uploaded.
func missingIn(args []any) string {
	for _, arg := range args {
		if err, isError := arg.(error); isError {
			missing, _ := errors.AsType[*machine.MissingError](err)
			return cmp.Or(missing, &machine.MissingError{}).Name
		}
	}
	return ""
}

const withheldElsewhere = "needs the value of a secret, which is not stored; write it in place of " + cluster.Withheld +
	", or run `ciao compose up` on the machine that has it"

// refuseWithheld keeps the placeholder of a secret's value out of a workload.
func (s *service) refuseWithheld() {
	rest := s.spec
	rest.Environment = nil
	for _, name := range sorted(s.spec.Environment) {
		if strings.Contains(s.spec.Environment[name], cluster.Withheld) {
			s.t.refuse(s.key.at("environment", name), withheldElsewhere)
		}
	}
	text, _ := json.Marshal(rest)                    // it is sent as JSON
	placeholder, _ := json.Marshal(cluster.Withheld) // with the same escapes
	if bytes.Contains(text, bytes.Trim(placeholder, `"`)) {
		s.t.refuse(s.key, withheldElsewhere)
	}
}
