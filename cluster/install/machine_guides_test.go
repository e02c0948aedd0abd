package install_test

import (
	"context"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/controller/net/acme/acmetest"
	"github.com/ciaocloud/ciao/cluster/node/data/restic/restictest"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/singlevm/e2e/machinetest"
)

// publicNetwork connects the reader's computer, which is the test machine, to the servers. It takes
// that computer off their private network.
const publicNetwork = `
ip addr flush dev lan
ip link add wan address 02:00:00:00:00:fe type bridge
ip addr add 192.0.2.254/24 dev wan
ip link set wan up
echo nameserver 192.0.2.254 >/etc/resolv.conf
`

// TestMachineGuides runs the commands of docs/guides on three servers. testdata/guides.sh is the
// reader, who must follow every section that has commands.
func TestMachineGuides(t *testing.T) {
	require.Slow(t)
	if require.RanOnOwnMachine(t) {
		return
	}
	require.Command(t, "restic", "runc", "curl")
	dockerEngine(t)
	shell(t, world+publicNetwork)
	outside := netip.MustParseAddr("192.0.2.254")
	ca := acmetest.Start(t, acmetest.Options{Listen: outside, DNS: outside.String() + ":53", Address: netip.MustParseAddr("192.0.2.2")})
	s3 := restictest.S3At(t, outside.AsSlice())
	access, work := s3.Repository.Access, t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(work, "roots.pem"), []byte(ca.ServerCA+ca.Root()+access.CA), 0o644))
	sections := writeSections(t, work, strings.NewReplacer(
		"s3:https://s3.example.com/bucket/ciao", s3.At("ciao"),
		"your-key-id", access.AccessKeyID,
		"your-secret-key", access.SecretAccessKey,
		"--accept-terms", "--accept-terms --acme-directory "+ca.Directory,
	))

	ctx, cancel := context.WithTimeout(t.Context(), 3*commandLimit)
	defer cancel()
	programs, err := filepath.Abs("../../bin")
	require.NoError(t, err)
	reader := exec.CommandContext(ctx, "bash", "testdata/guides.sh")
	reader.Env = []string{"PATH=" + programs + ":" + os.Getenv("PATH"), "WORK=" + work, "NEW_COMPUTER=" + newComputer}
	reader.Stdout, reader.Stderr = os.Stdout, os.Stderr
	require.NoError(t, reader.Run())
	for _, section := range sections {
		if _, err := os.Stat(section + ".followed"); err != nil {
			t.Errorf("testdata/guides.sh does not follow %s", strings.TrimPrefix(section, work))
		}
	}
}

// writeSections writes the commands below each heading of the guides to directory/PAGE/HEADING,
// with the page's line numbers, and returns those files.
func writeSections(t *testing.T, directory string, placeholders *strings.Replacer) (files []string) {
	pages, err := filepath.Glob("../../docs/guides/*.md")
	require.NoError(t, err)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		require.NoError(t, err)
		folder := filepath.Join(directory, filepath.Base(page))
		require.NoError(t, os.Mkdir(folder, 0o700))
		var padding string
		for section := range strings.SplitSeq(placeholders.Replace(string(text)), "\n##") {
			script, count, err := machinetest.PageCommands(padding+section, "")
			if err != nil {
				t.Fatalf("%s:%v", page, err)
			}
			padding += strings.Repeat("\n", strings.Count(section, "\n")+1)
			if count > 0 {
				heading, _, _ := strings.Cut(strings.TrimLeft(section, "# "), "\n")
				file := filepath.Join(folder, heading)
				require.NoError(t, os.WriteFile(file, []byte(script), 0o600))
				files = append(files, file)
			}
		}
	}
	return files
}
