package cluster

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// File is a small file that a workload puts into its instances.
type File struct {
	Target  string `json:"target" doc:"absolute path in the instance"`
	Content string `json:"content,omitempty" doc:"its text"`
	Base64  bool   `json:"base64,omitempty" doc:"content is in base64, because it is not UTF-8 text"`
	Mode    string `json:"mode,omitempty" doc:"permissions in octal; 0644 by default"`
}

// Bounds of a workload's files.
const (
	MaxFiles     = 32
	MaxFileBytes = 64 << 10 // of all together

	maxFileTarget = 1024
	maxFileName   = 255 // NAME_MAX
)

// SetBytes sets the content, in base64 unless it is text.
func (f *File) SetBytes(data []byte) {
	f.Content = string(data)
	isBinary := func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\n\r", r) }
	if f.Base64 = !utf8.Valid(data) || strings.ContainsFunc(f.Content, isBinary); f.Base64 {
		f.Content = base64.StdEncoding.EncodeToString(data)
	}
}

// Bytes returns the content of a valid file.
func (f File) Bytes() []byte {
	data, _ := f.decode()
	return data
}

func (f File) decode() ([]byte, error) {
	if f.Base64 {
		return base64.StdEncoding.DecodeString(f.Content)
	}
	return []byte(f.Content), nil
}

// Permissions returns the mode of a valid file.
func (f File) Permissions() fs.FileMode {
	mode, _ := strconv.ParseUint(strings.TrimPrefix(cmp.Or(f.Mode, "644"), "0o"), 8, 32)
	return fs.FileMode(mode).Perm()
}

var fileMode = lazyregexp.New(`^(0o?)?[0-7]{3}$`)

// reservedPaths are filled by the kernel or the node.
var reservedPaths = []string{"/proc", "/sys", "/dev", SecretsDirectory, "/var" + SecretsDirectory}

// within reports whether a clean path is directory itself or below it.
func within(name, directory string) bool { return strings.HasPrefix(name+"/", directory+"/") }

func (s WorkloadSpec) validateFiles(problems *Problems) {
	s.validateSecretTargets(problems)
	if len(s.Files) > MaxFiles {
		problems.Add("files", "must be at most %d", MaxFiles)
		return
	}
	total := 0
	for n, file := range s.Files {
		at := fmt.Sprintf("files[%d]", n)
		problem := s.fileTargetProblem(file.Target, s.Files[:n])
		problems.AddIf(problem != "", at+".target", "%s", problem)
		problems.AddIf(file.Mode != "" && !fileMode.MatchString(file.Mode), at+".mode",
			"%.20q is not a mode; use three octal digits, such as 0644 or 0755, without setuid, setgid or sticky bits", file.Mode)
		data, err := file.decode()
		problems.AddIf(err != nil || len(file.Content) > 2*len(data)+4, at+".content", "is not base64; encode it, or remove base64: true")
		problems.AddIf(total <= MaxFileBytes && total+len(data) > MaxFileBytes, at,
			"brings the files to more than %d KiB in all; put large files into the image or a volume", MaxFileBytes>>10)
		total += len(data)
	}
	for n, volume := range s.Volumes {
		problem := s.MountProblem(volume.Target, volume.ReadOnly)
		problems.AddIf(problem != "", fmt.Sprintf("volumes[%d].target", n), "%s", problem)
	}
}

// filePathProblem says why a target is not the path of a file, or returns "".
func filePathProblem(target string) string {
	tooLong := func(name string) bool { return len(name) > maxFileName }
	switch {
	case target == "":
		return "is missing; give the file's absolute path in the instance, such as /etc/app.conf"
	case !cleanPath(target) || target == "/" || strings.ContainsFunc(target, unicode.IsControl):
		return fmt.Sprintf("%.100q is not the absolute path of a file; write it like /etc/app.conf, without . or .. and without a final /", target)
	case len(target) > maxFileTarget || slices.ContainsFunc(strings.Split(target, "/"), tooLong):
		return fmt.Sprintf("must be at most %d bytes, and %d between slashes", maxFileTarget, maxFileName)
	}
	return ""
}

func (s WorkloadSpec) fileTargetProblem(target string, earlier []File) string {
	if problem := filePathProblem(target); problem != "" {
		return problem
	}
	if s.Kind == KindVM && len(s.Environment) > 0 && target == EnvironmentFile {
		return "is where a virtual machine gets its environment; use either environment or this file"
	}
	for _, reserved := range reservedPaths {
		if within(target, reserved) || within(reserved, target) {
			return fmt.Sprintf("%.100q collides with %s, which is reserved; choose another target", target, reserved)
		}
	}
	return fileCollision(target, earlier)
}

// fileCollision says why a file cannot be at the target beside the others, or returns "".
func fileCollision(target string, others []File) string {
	for _, other := range others {
		switch {
		case other.Target == target:
			return fmt.Sprintf("%.100q is the target of two files; remove one", target)
		case other.Target != "" && (within(target, other.Target) || within(other.Target, target)):
			return fmt.Sprintf("%.100q and %.100q cannot both be files, because one is inside the other; change one", target, other.Target)
		}
	}
	return ""
}

// MountProblem says why the instance's files, secrets or mounts rule out a volume at the target, or
// returns "". A file may be inside a writable volume. A container's may be inside a read-only one,
// too, if the volume has a file there to mount it on.
func (s WorkloadSpec) MountProblem(target string, readOnly bool) string {
	if target == "" {
		return ""
	}
	collides := func(name string) bool { return within(target, name) || readOnly && within(name, target) }
	if len(s.Secrets) > 0 && (collides(SecretsDirectory) || collides("/var"+SecretsDirectory) && target != "/var") {
		return fmt.Sprintf("%.100q collides with the secrets in %s; choose another target", target, SecretsDirectory)
	}
	if slices.ContainsFunc(s.Tmpfs, func(t Tmpfs) bool { return t.Target == target }) {
		return fmt.Sprintf("%.100q is already the target of a tmpfs; remove one of the two", target)
	}
	if slices.ContainsFunc(s.HostMounts, func(m HostMount) bool { return m.Target == target }) {
		return fmt.Sprintf("%.100q is already the target of a host mount; remove one of the two", target)
	}
	for _, secret := range s.SecretFiles() {
		if secret.Mounted && collides(secret.Target) {
			return fmt.Sprintf("%.100q collides with the secret at %.100q, which cannot be in a read-only volume or contain a volume; choose another target", target, secret.Target)
		}
	}
	for _, file := range s.Files {
		switch {
		case file.Target == "" || !collides(file.Target):
		case within(target, file.Target):
			return fmt.Sprintf("%.100q collides with the workload's file %.100q; choose another target", target, file.Target)
		case s.Kind != KindContainer:
			return fmt.Sprintf("the workload's file %.100q cannot be put into a read-only volume; make the volume writable, or choose another target", file.Target)
		}
	}
	return ""
}
