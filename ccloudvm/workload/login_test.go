package workload

import (
	"strings"
	"testing"
)

func TestSettingsOfTheLoginUser(t *testing.T) {
	ws := Workspace{User: "me"}
	w := &Workload{}
	for _, text := range []string{
		"users: [default, {name: me, shell: /bin/zsh, groups: 'adm, video', sudo: false, gecos: Me}, {name: other, shell: /bin/sh}]\n",
		"ssh_authorized_keys: [top]\nusers: [{name: me, groups: [docker], ssh-authorized-keys: [own], lock-passwd: false, sudo: mine}]\n",
	} {
		if err := w.Add(Source{Origin: "file", Text: []byte("#cloud-config\n" + text)}, ws); err != nil {
			t.Fatal(err)
		}
	}
	ours := Source{Text: []byte("users: [{name: me, gecos: ccloudvm, shell: /bin/bash, lock_passwd: true, sudo: all, ssh_authorized_keys: [ours]}]\n")}
	config, err := w.CloudConfig(ws, ours, Source{})
	const want = `"users":[{"name":"me","gecos":"Me","shell":"/bin/bash","lock_passwd":false,"sudo":["mine","all"],` +
		`"ssh_authorized_keys":["ours","own","top"],"groups":["adm","video","docker"]},"default",{"name":"other","shell":"/bin/sh"}]`
	if got := compact(string(config)); err != nil || !strings.Contains(got, want) {
		t.Errorf("%v\n%s, want\n%s", err, got, want)
	}
	if shell, err := w.LoginShell(ws); err != nil || shell != "/bin/zsh" {
		t.Errorf("the shell is %q, %v", shell, err)
	}
}
