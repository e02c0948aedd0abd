title: Codex
package: "@openai/codex"
command: [codex, --dangerously-bypass-approvals-and-sandbox, --dangerously-bypass-hook-trust]
prompt: [codex, exec, --dangerously-bypass-approvals-and-sandbox, --dangerously-bypass-hook-trust, --skip-git-repo-check, --, "{prompt}"]
apis:
  - keys: [CODEX_API_KEY, OPENAI_API_KEY]
    host: api.openai.com
    base_url_variable: OPENAI_BASE_URL
copy: [.codex/AGENTS.md, .codex/AGENTS.override.md, .codex/prompts, .codex/skills, .agents/skills]
settings:
  .codex/config.toml:
    keep: [model, model_reasoning_effort, model_reasoning_summary, model_verbosity, personality, developer_instructions, tui.theme]
    set: |
      # With its built-in provider, interactive Codex ignores the key variables and asks for a login.
      model_provider = "ccloudvm"
      check_for_update_on_startup = false
      analytics.enabled = false
      projects."{project}".trust_level = "trusted"
      projects."{top}".trust_level = "trusted"

      [model_providers.ccloudvm]
      name = "OpenAI"
      base_url = "https://api.openai.com/v1"
      env_key = "CODEX_API_KEY"
      supports_websockets = true

      [features]
      daemon_auto_start = false       # copies 400 MB, and outlives the agent
      plugins = false                 # github.com and chatgpt.com
      api_key_model_discovery = false # chatgpt.com
      statsig_gates = false           # ab.chatgpt.com
# Codex reads the base URL only from its configuration.
prepare: |
  export CODEX_API_KEY="${CODEX_API_KEY:-${OPENAI_API_KEY-}}"
  if [ -n "${OPENAI_BASE_URL-}" ]; then
    printf 'base_url = "%s"\n' "$OPENAI_BASE_URL" | sed -i -e '/^base_url = /{r /dev/stdin' -e 'd;}' ~/.codex/config.toml
  fi
