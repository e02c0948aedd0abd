package agent

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/ciaocloud/ciao/internal/require"
)

const projectDir = `/src/it's "a.b"/sub`

func filesOf(t *testing.T, a *Agent, home string) (contents map[string]string, warnings string) {
	files, list, err := a.Files(home, projectDir, "/src")
	require.NoError(t, err)
	contents = map[string]string{}
	for _, file := range files {
		contents[file.Path] = string(file.Content)
	}
	return contents, strings.Join(list, "\n")
}

func TestFilesHaveNoCredentials(t *testing.T) {
	home := directory(t, map[string]string{
		".claude.json":                    `{"primaryApiKey": "SECRET"}`,
		".claude/.credentials.json":       "SECRET",
		".claude/history.jsonl":           "SECRET",
		".claude/skills/a/.env":           "SECRET",
		".claude/skills/a/node_modules/b": "SECRET",
		".claude/settings.json":           `{"model": "KEPT", "env": {"A": "SECRET"}, "apiKeyHelper": "SECRET", "permissions": {"allow": ["SECRET"]}}`,
		".codex/auth.json":                "SECRET",
		".codex/config.toml":              "model = 'KEPT'\nnotify = ['SECRET']\n[mcp_servers.a.http_headers]\nA = 'SECRET'",
		".gemini/.env":                    "SECRET",
		".gemini/settings.json":           "\ufeff// mine\r\n" + `{"ui": {"theme": "KEPT", /* old */ "other": "SECRET"}, "model": "SECRET"}`,
		".config/opencode/opencode.jsonc": `{"$schema": "https://a.test/*,}", "model": "KEPT", "provider": {"a": {"apiKey": "SECRET"}},}`,
	})
	for _, name := range Names(t.TempDir()) {
		files, warnings := filesOf(t, load(t, name), home)
		if text := fmt.Sprint(files); strings.Contains(text, "SECRET") || !strings.Contains(text, "KEPT") || warnings != "" {
			t.Errorf("%s gets %s\n%s", name, text, warnings)
		}
	}
}

func TestSettingsAreMerged(t *testing.T) {
	a, err := Load(directory(t, map[string]string{"mine.yaml": minimal + `copy: .mine
settings:
  .mine/a.toml:
    keep: [ui.theme, ui.ask]
    set: |
      ui.ask = false
      trusted."{project}" = ["{top}"]
`}), "mine")
	require.NoError(t, err)
	for own, want := range map[string]string{
		"key = 'a'\n[ui]\ntheme = 'dark'\nask = true": "ask:false theme:dark",
		"[malformed": "ask:false",
	} {
		files, warnings := filesOf(t, a, directory(t, map[string]string{".mine/a.toml": own}))
		got, err := formats[".toml"].parse([]byte(files[".mine/a.toml"]))
		if err != nil || fmt.Sprint(got) != "map[trusted:map["+projectDir+":[/src]] ui:map["+want+"]]" {
			t.Errorf("%q: got %v, %v", own, got, err)
		}
		if strings.Contains(warnings, "~/.mine/a.toml is not copied: it is not valid TOML") != (own == "[malformed") {
			t.Errorf("%q: warnings: %q", own, warnings)
		}
	}
}

func TestCopyFollowsLinksWithinLimits(t *testing.T) {
	home := directory(t, map[string]string{
		".dotfiles/CLAUDE.md": "rules", ".dotfiles/skills/a/SKILL.md": "a", ".dotfiles/skills/big/data": "", ".dotfiles/skills/c/SKILL.md": "c",
		".ssh/id": "SECRET", ".claude/settings.json": "",
	})
	require.NoError(t, os.Truncate(home+"/.dotfiles/skills/big/data", maxBytes+1))
	for link, target := range map[string]string{
		".claude/CLAUDE.md": "../.dotfiles/CLAUDE.md", ".claude/skills": "../.dotfiles/skills", ".claude/commands": "missing",
		".dotfiles/skills/a/loop": ".", ".dotfiles/skills/keys": "../../.ssh",
	} {
		require.NoError(t, os.Symlink(target, home+"/"+link))
	}
	files, warnings := filesOf(t, load(t, "claude"), home)
	delete(files, ".claude/settings.json")
	if got := fmt.Sprint(files); got != "map[.claude/CLAUDE.md:rules .claude/skills/a/SKILL.md:a .claude/skills/c/SKILL.md:c]" {
		t.Errorf("got %s", got)
	}
	for _, name := range []string{"commands", "skills/big", "skills/keys"} {
		if !strings.Contains(warnings, "~/.claude/"+name+" is not copied") {
			t.Errorf("no warning names %s:\n%s", name, warnings)
		}
	}
}
