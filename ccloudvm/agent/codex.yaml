title: Codex
package: "@openai/codex"
command: [codex, --dangerously-bypass-approvals-and-sandbox]
prompt: [codex, exec, --dangerously-bypass-approvals-and-sandbox, --skip-git-repo-check, --, "{prompt}"]
apis:
  - keys: [CODEX_API_KEY, OPENAI_API_KEY]
    host: api.openai.com
    base_url_variable: OPENAI_BASE_URL
copy: [.codex/AGENTS.md, .codex/AGENTS.override.md, .codex/prompts, .codex/skills, .agents/skills]
settings:
  .codex/config.toml:
    keep: [model, model_reasoning_effort, model_reasoning_summary, model_verbosity, personality, developer_instructions, tui.theme]
    set: |
      check_for_update_on_startup = false
      analytics.enabled = false
      projects."{project}".trust_level = "trusted"
      projects."{top}".trust_level = "trusted"
prepare: |
  export CODEX_API_KEY="${CODEX_API_KEY:-${OPENAI_API_KEY-}}"
  printf '{"OPENAI_API_KEY": "%s"}\n' "$CODEX_API_KEY" >~/.codex/auth.json
