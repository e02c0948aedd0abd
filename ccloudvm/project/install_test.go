package project

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

// TestIdentify reads checkouts that git has made.
func TestIdentify(t *testing.T) {
	require.Command(t, "git")
	for _, tt := range []struct{ script, branch, defaultBranch, origin string }{
		{"git remote set-url origin https://job:token@example.com/a/b.git", "refs/heads/trunk", "refs/heads/trunk", "example.com/a/b"},
		{"git remote set-url origin git@example.com:a/b; git checkout -b topic", "refs/heads/topic", "refs/heads/trunk", "example.com/a/b"},
		{"git remote set-url origin ssh://git@example.com/a/b/; git fetch ../origin trunk:refs/remotes/origin/trunk; git checkout --detach; git pack-refs --all", "refs/heads/trunk", "refs/heads/trunk", "example.com/a/b"},
		{"git remote remove origin; git branch -m master", "refs/heads/master", "refs/heads/master", ""},
		{"git remote remove origin; git branch -m master; git branch main", "refs/heads/master", "", ""},
	} {
		dir := t.TempDir()
		cmd := exec.Command("sh", "-ec", "git init -b trunk origin; git -C origin -c user.name=a -c user.email=a@example.com commit --allow-empty -m first; git clone origin app; cd app; "+tt.script)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		got, known := findWorkTree(filepath.Join(dir, "app")).identify()
		if !known || got.branch != tt.branch || got.defaultBranch != tt.defaultBranch || got.origin != tt.origin {
			t.Errorf("%s: %+v, %t", tt.script, got, known)
		}
	}
}

func TestOnlyAPlainInstallIsSkipped(t *testing.T) {
	for _, tt := range []struct {
		manifest, command string
		skipped           bool
	}{
		{`{"scripts": {"dev": "vite"}, "dependencies": {"vite": "^8.0.0"}}`, "cd web && npm install --no-save --no-audit", true},
		{`{}`, "cd web && npm ci", true},
		{`{}`, "npm ci", false},
		{`{}`, "cd web && npm ci && npm run build", false},
		{`{"scripts": {"postinstall": "prisma generate"}}`, "cd web && npm ci", false},
		{`{"scripts": {"prepare": "husky"}}`, "cd web && npm ci", false},
		{`{"workspaces": ["a"]}`, "cd web && npm ci", false},
		{`{"dependencies": {"a": "file:a.tgz"}}`, "cd web && npm ci", false},
		{`{"dependencies": {"a": "../a"}}`, "cd web && npm ci", false},
	} {
		dir := t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(dir, "web"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "web/package.json"), []byte(tt.manifest), 0o600))
		if got := onlyLockFilesMatter(dir, parseCommands([]string{tt.command}), []string{"web/node_modules"}); got != tt.skipped {
			t.Errorf("%s with %s: skipped is %t", tt.command, tt.manifest, got)
		}
	}
}
