package web_test

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

func TestLinkCannotAddAFlagToACommand(t *testing.T) {
	t.Parallel()
	operator := webtest.New(t).Fill().FillData().AsOperator()
	copied := regexp.MustCompile(`(?s)id="cli".*data-copy="([^"]*)"`)
	flag := regexp.MustCompile(`(\S+) --evil`)
	for path, fields := range map[string]string{
		"/t/blue/create/container":                  "name image labels new-secret",
		"/t/blue/create/vm":                         "name image labels",
		"/t/blue/new/volume":                        "name size",
		"/t/blue/new/service":                       "name workload count labels",
		"/t/blue/services/sessions/scale":           "count",
		"/t/blue/new/image":                         "name",
		"/t/blue/new/grant":                         "name source node",
		"/t/blue/new/ssh-key":                       "name",
		"/t/blue/new/external-ip":                   "source instance",
		"/t/blue/security-groups/caches/attach":     "instance",
		"/t/blue/connection":                        "from to",
		"/t/blue/new/user":                          "name",
		"/t/blue/new/role":                          "name",
		"/t/blue/new/api-key":                       "name days",
		"/t/blue/new/repository":                    "name address schedule keep time_zone",
		"/t/blue/instances/db/snapshot":             "name",
		"/t/blue/instances/db/resize":               "vcpus memory_mib disk_mib",
		"/t/blue/volumes/data/edit":                 "size",
		"/t/blue/snapshots/before-upgrade/volume":   "name part",
		"/t/blue/snapshots/before-upgrade/instance": "name",
		"/t/blue/deletions/uploads/undelete":        "as",
		"/new/tenant":                               "name",
		"/new/pool":                                 "name addresses",
	} {
		query := url.Values{}
		for field := range strings.FieldsSeq(fields) {
			query.Set(field, "--evil")
		}
		page := operator.Get(path+"?"+query.Encode()).Expect(t, http.StatusOK, `id="cli"`)
		command := html.UnescapeString(copied.FindStringSubmatch(page.HTML)[1])
		for _, match := range flag.FindAllStringSubmatch(command, -1) {
			if !strings.HasPrefix(match[1], "-") {
				t.Errorf("%s: %q has another flag", path, command)
			}
		}
	}
}
