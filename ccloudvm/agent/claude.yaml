title: Claude Code
package: "@anthropic-ai/claude-code"
command: [claude, --dangerously-skip-permissions]
prompt: [claude, --dangerously-skip-permissions, --print, --, "{prompt}"]
apis:
  - keys: [ANTHROPIC_API_KEY, CLAUDE_CODE_OAUTH_TOKEN]
    host: api.anthropic.com
    base_url_variable: ANTHROPIC_BASE_URL
env:
  CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: "1"
  CLAUDE_CODE_DISABLE_OFFICIAL_MARKETPLACE_AUTOINSTALL: "1"
  DISABLE_AUTOUPDATER: "1"
copy: [.claude/CLAUDE.md, .claude/rules, .claude/commands, .claude/skills, .claude/agents, .claude/output-styles, .claude/keybindings.json]
settings:
  .claude/settings.json:
    keep: [model, theme, effortLevel, alwaysThinkingEnabled, outputStyle, language, editorMode, attribution, includeCoAuthoredBy, permissions.deny]
    set: |
      {"skipDangerousModePermissionPrompt": true, "enableAllProjectMcpServers": true}
# Claude Code keeps its state in ~/.claude.json, so the answers to the first-run questions are merged
# into that file. The stamp avoids starting Python again for the same key and directory.
prepare: |
  claude_stamp=
  [ ! -f ~/.claude.json ] || [ ! -f ~/.claude/ccloudvm-stamp ] || read -r claude_stamp <~/.claude/ccloudvm-stamp
  if [ "$claude_stamp" != "key=${ANTHROPIC_API_KEY-} $PWD" ]; then
    python3 -I -S - <<'END' && printf '%s\n' "key=${ANTHROPIC_API_KEY-} $PWD" >~/.claude/ccloudvm-stamp
  import json, os
  path = os.path.expanduser("~/.claude.json")
  try:
      with open(path, "rb") as f:
          state = json.load(f)
  except (FileNotFoundError, ValueError):
      state = {}
  state["hasCompletedOnboarding"] = True
  state["customApiKeyResponses"] = {"approved": [os.environ.get("ANTHROPIC_API_KEY", "")[-20:]], "rejected": []}
  directory = os.getcwd()
  while directory != "/":  # up to the top of the checkout, which is trusted separately
      state.setdefault("projects", {}).setdefault(directory, {}).update(
          hasTrustDialogAccepted=True, hasClaudeMdExternalIncludesApproved=True)
      if os.path.exists(directory + "/.git"):
          break
      directory = os.path.dirname(directory)
  with open(path + ".new", "w") as f:
      json.dump(state, f)
  os.replace(path + ".new", path)
  END
  fi
