//go:build browser

package browsertest

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
	"github.com/ciaocloud/ciao/internal/require"
)

func TestUpload(t *testing.T) {
	t.Parallel()
	disk := bytes.Repeat([]byte("disk"), 1<<18)
	file := filepath.Join(t.TempDir(), "Small Disk.raw")
	require.NoError(t, os.WriteFile(file, disk, 0o600))
	digest := fmt.Sprintf("sha256:%x", sha256.Sum256(disk))
	owner, tab := webtest.New(t).AsOwner(apiservertest.Blue), NewTab(t)

	// The file suggests the name. A refusal keeps the file chosen.
	tab.Tolerate("status of 422")
	tab.Open(owner.URL + "/t/blue/new/image?for=vm")
	tab.Exec(`window.progress = []
		new MutationObserver(() => progress.push(document.querySelector('#progress').innerText))
			.observe(document.querySelector('#progress'), {childList: true, subtree: true})`)
	tab.Choose("input[type=file]", file)
	tab.Fill("SHA-256 digest", "sha256:"+strings.Repeat("0", 64))
	tab.Click("Upload")
	tab.Wait("document.querySelector('#problem')?.innerText.includes('digest')")
	tab.Wait("progress.some(text => text.includes('1.0 MiB of 1.0 MiB'))")
	tab.Fill("SHA-256 digest", digest)
	tab.Click("Upload")
	tab.Wait("document.querySelector('#create [name=image]:checked')?.value === 'small-disk'")
	tab.WaitText("was uploaded")

	// The script shows times in the browser's zone, and names that.
	tab.Open(owner.URL + "/t/blue/images/small-disk")
	tab.Wait(`document.querySelector('main time').textContent.includes(
		new Intl.DateTimeFormat(undefined, {timeZoneName: 'short'}).formatToParts().find(part => part.type === 'timeZoneName').value)`)

	tab.DisableScript()
	tab.Open(owner.URL + "/t/blue/new/image")
	tab.Fill("Name", "plain")
	tab.Choose("input[type=file]", file)
	tab.Click("Upload")
	tab.Wait("location.pathname === '/t/blue/images/plain'")

	for _, name := range []string{"small-disk", "plain"} {
		if image, err := owner.Client.Image(t.Context(), name); err != nil || image.Digest != digest {
			t.Errorf("%s has the digest %q, want %s (%v)", name, image.Digest, digest, err)
		}
	}
}
