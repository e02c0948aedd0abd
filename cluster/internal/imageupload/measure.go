package imageupload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"os"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/internal/filekind"
	"github.com/ciaocloud/ciao/internal/lazyregexp"
	"github.com/ciaocloud/ciao/internal/terminal"
)

// Measure sets the request's size and digest. It refuses a file that does not match the
// request's digest, which is the text of --digest.
func Measure(ctx context.Context, request *api.CreateImage, file *os.File, meter Meter) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if !filekind.Plain(info).Mode().IsRegular() {
		return terminal.Usage("%s is not a file", file.Name())
	}
	request.Bytes = info.Size()
	algorithm, wanted, err := parseDigest(request.Digest)
	if err != nil {
		return err
	}
	sums := map[string]hash.Hash{"sha256": sha256.New()}
	var into io.Writer = sums["sha256"]
	if algorithm == "sha512" {
		sums[algorithm] = sha512.New()
		into = io.MultiWriter(into, sums[algorithm])
	}
	if _, err := io.Copy(into, Watch(ctx, file, meter, "reading", 0, request.Bytes)); err != nil {
		return fmt.Errorf("read %s: %w", file.Name(), err)
	}
	if got := hex.EncodeToString(sums[algorithm].Sum(nil)); cmp.Or(wanted, got) != got {
		return fmt.Errorf("%s: %w: its digest is %s:%s and not %[3]s:%[5]s: the file is damaged, or is the wrong one", file.Name(), cluster.ErrInvalid, algorithm, got, wanted)
	}
	request.Digest = "sha256:" + hex.EncodeToString(sums["sha256"].Sum(nil))
	return nil
}

// writtenDigest is a digest as sites and programs print it: with the algorithm or without, in
// either case, and perhaps with the file's name behind it.
var writtenDigest = lazyregexp.New(`^\s*(?:(?:sha256:)?([0-9a-f]{64})|(?:sha512:)?([0-9a-f]{128}))(?:\s.*)?\s*$`)

// parseDigest reads --digest. Without one, the sum is empty.
func parseDigest(text string) (algorithm, sum string, err error) {
	switch found := writtenDigest.FindStringSubmatch(strings.ToLower(text)); {
	case text == "":
		return "sha256", "", nil
	case found == nil:
		return "", "", terminal.Usage("--digest %q is not what sha256sum or sha512sum prints: 64 or 128 hexadecimal digits", text)
	case found[1] != "":
		return "sha256", found[1], nil
	default:
		return "sha512", found[2], nil
	}
}
