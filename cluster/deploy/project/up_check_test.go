package project

import (
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/deploy/compose"
)

func TestRenewalIsRefusedWhileAnInstanceIsMissing(t *testing.T) {
	files := &config.Files{Manifest: config.Manifest{Services: []config.Service{{Name: "shop-web", Aliases: []string{"web"}}}}}
	before := &Project{
		Services:  []api.Service{{Name: "shop-web"}},
		Instances: map[string][]api.Instance{"shop-web": {{Name: "shop-web-2", State: cluster.Missing}}},
	}
	u := &upRun{UpOptions: UpOptions{Renew: true}, project: &compose.Project{Files: files}, before: before}
	if err := u.chooseRecreated(); err == nil || !strings.Contains(err.Error(), "the node of shop-web-2") {
		t.Errorf("the error is %v", err)
	}
}
