title: opencode
package: opencode-ai
command: [opencode, --auto]
prompt: [opencode, run, --auto, "{prompt}"]
apis:
  - {keys: [ANTHROPIC_API_KEY], host: api.anthropic.com, base_url_variable: ANTHROPIC_BASE_URL}
  - {keys: [OPENAI_API_KEY], host: api.openai.com, base_url_variable: OPENAI_BASE_URL}
  - {keys: [GOOGLE_GENERATIVE_AI_API_KEY, GEMINI_API_KEY], host: generativelanguage.googleapis.com}
  - {keys: [OPENROUTER_API_KEY], host: openrouter.ai}
  - {keys: [OPENCODE_API_KEY], host: opencode.ai}
  - {keys: [DEEPSEEK_API_KEY], host: api.deepseek.com}
  - {keys: [GROQ_API_KEY], host: api.groq.com}
  - {keys: [MISTRAL_API_KEY], host: api.mistral.ai}
  - {keys: [XAI_API_KEY], host: api.x.ai}
env:
  OPENCODE_DISABLE_AUTOUPDATE: "1"
  OPENCODE_DISABLE_LSP_DOWNLOAD: "1"
  OPENCODE_DISABLE_MODELS_FETCH: "1" # the program has a built-in list
copy:
  - .config/opencode/AGENTS.md
  - .config/opencode/agents
  - .config/opencode/commands
  - .config/opencode/skills
  - .config/opencode/themes
  - .agents/skills
  - .claude/CLAUDE.md
  - .claude/skills
settings:
  .config/opencode/opencode.json:
    keep: &keep [model, small_model, default_agent]
    set: |
      {"share": "disabled"}
  .config/opencode/opencode.jsonc:
    keep: *keep
  .config/opencode/tui.json:
    keep: [theme, keybinds]
prepare: |
  # opencode selects Google for GEMINI_API_KEY, but then reads only the other variable.
  if [ -n "${GEMINI_API_KEY-}" ]; then
    export GOOGLE_GENERATIVE_AI_API_KEY="${GOOGLE_GENERATIVE_AI_API_KEY:-$GEMINI_API_KEY}"
  fi
  # opencode downloads its plugin SDK from npm unless a lock file lists it. No plugin is copied.
  if [ ! -d ~/.config/opencode/node_modules ]; then
    mkdir -p ~/.config/opencode/node_modules
    echo '{"packages": {"": {"dependencies": {"@opencode-ai/plugin": "*"}}}}' >~/.config/opencode/package-lock.json
  fi
