package busybox

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/internal/packages"
)

// Path finds busybox, which some distributions install in /usr/sbin.
func Path() string {
	for _, path := range []string{"/bin/busybox", "/usr/sbin/busybox"} {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return "/bin/busybox"
}

// Archive returns a root file system, as a tar, made of this machine's busybox and all its applets.
// It fails if busybox is missing or dynamically linked.
func Archive(ctx context.Context) ([]byte, error) {
	program, err := os.ReadFile(Path())
	if err != nil {
		return nil, fmt.Errorf("busybox is not installed: %w", err)
	}
	if !packages.Static(Path()) {
		return nil, fmt.Errorf("%s is not statically linked", Path())
	}
	applets, err := exec.CommandContext(ctx, Path(), "--list").Output()
	if err != nil {
		return nil, fmt.Errorf("list the applets of busybox: %w", err)
	}
	var archive bytes.Buffer
	w := writer{tar: tar.NewWriter(&archive)}
	for _, directory := range []string{"bin", "etc", "proc", "sys", "dev", "root", "tmp", "var"} {
		w.add(tar.Header{Typeflag: tar.TypeDir, Name: directory + "/", Mode: 0o755}, nil)
	}
	w.add(tar.Header{Name: "etc/passwd", Mode: 0o644}, []byte("root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n"))
	w.add(tar.Header{Name: "etc/group", Mode: 0o644}, []byte("root:x:0:\nnogroup:x:65534:\n"))
	w.add(tar.Header{Name: "bin/busybox", Mode: 0o755}, Mend(program))
	for applet := range strings.FieldsSeq(string(applets)) {
		if name := path.Base(applet); name != "busybox" && name != "wget" {
			w.add(tar.Header{Typeflag: tar.TypeSymlink, Name: "bin/" + name, Linkname: "busybox", Mode: 0o777}, nil)
		}
	}
	w.add(tar.Header{Name: "bin/wget", Mode: 0o755}, []byte(Wget))
	err = errors.Join(w.err, w.tar.Close()) // before Bytes: Close writes the end of the archive
	return archive.Bytes(), err
}

// writer writes members until the first error. Times are fixed, so that equal content gives an
// equal archive.
type writer struct {
	tar *tar.Writer
	err error
}

func (w *writer) add(header tar.Header, content []byte) {
	if w.err != nil {
		return
	}
	header.Size, header.ModTime = int64(len(content)), time.Unix(0, 0)
	if header.Typeflag == 0 {
		header.Typeflag = tar.TypeReg
	}
	if w.err = w.tar.WriteHeader(&header); w.err == nil {
		_, w.err = w.tar.Write(content)
	}
}
