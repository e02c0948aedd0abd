package bat

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// promptTime is how long to wait for a guest's shell before probing it again.
const promptTime = time.Second

// Type runs one line of a shell script on the console of a VM of the image tiny, and returns its
// exit code and both outputs. Unlike a login, this works from any machine.
func (n *Tenant) Type(ctx context.Context, vm api.Instance, script string) Said {
	mark := randomWord(8)
	// Wait for a shell. The probe has no quotes, because a booting guest may drop the closing one.
	// The reply is in upper case, so the terminal's echo of the probe cannot match it.
	n.t.Poll(ctx, 2*LaunchTime, vm.Name+" has a shell on its console", func(ctx context.Context) (bool, string) {
		_, err := n.ask(ctx, vm, promptTime, "echo up"+mark+"|tr a-z A-Z", "UP"+strings.ToUpper(mark))
		return err == nil, fmt.Sprint(err)
	})
	match, err := n.ask(ctx, vm, ProbeTime, fmt.Sprintf(`out=$( (%s) 2>&1 ); echo "%s:$?:$out:%[2]s"`, script, mark), `(?s)`+mark+`:(\d+):(.*?):`+mark)
	n.t.Need(err, "run `%s` on the console of %s", script, vm.Name)
	code, _ := strconv.Atoi(match[1]) // it has only digits
	output := strings.ReplaceAll(match[2], "\r", "")
	return Said{Out: output, Err: output, Code: code}
}

// ask types a line, and waits for output that matches a regular expression.
func (n *Tenant) ask(ctx context.Context, vm api.Instance, limit time.Duration, line, answer string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, n.t.Cluster.Scale(limit))
	defer cancel()
	output := &awaited{pattern: regexp.MustCompile(answer), found: cancel}
	err := n.API.Console(ctx, vm.ID, client.Console{Takeover: true, Input: strings.NewReader("\n" + line + "\n"), Output: output})
	if match := output.pattern.FindStringSubmatch(string(output.text)); match != nil {
		return match, nil
	}
	return nil, fmt.Errorf("no answer in %q: %w", output.text, cmp.Or(err, io.EOF))
}

// awaited collects output, and calls found once it matches.
type awaited struct {
	pattern *regexp.Regexp
	found   func()
	text    []byte
}

func (a *awaited) Write(data []byte) (int, error) {
	if a.text = append(a.text, data...); a.pattern.Match(a.text) {
		a.found()
	}
	return len(data), nil
}
