title: opencode
package: opencode-ai
command: [opencode]
prompt: [opencode, run, "{prompt}"]
apis:
  - {keys: [ANTHROPIC_API_KEY], host: api.anthropic.com, base_url_variable: ANTHROPIC_BASE_URL}
  - {keys: [OPENAI_API_KEY], host: api.openai.com, base_url_variable: OPENAI_BASE_URL}
  - {keys: [GOOGLE_GENERATIVE_AI_API_KEY, GEMINI_API_KEY], host: generativelanguage.googleapis.com}
  - {keys: [OPENROUTER_API_KEY], host: openrouter.ai}
env:
  OPENCODE_DISABLE_AUTOUPDATE: "1"
  OPENCODE_DISABLE_MODELS_FETCH: "1"
  OPENCODE_DISABLE_LSP_DOWNLOAD: "1"
copy: [.config/opencode/AGENTS.md, .config/opencode/commands, .config/opencode/agents, .config/opencode/skills]
settings:
  .config/opencode/opencode.json:
    keep: [model, small_model]
    set: |
      {"permission": {"*": "allow"}, "share": "disabled"}
