title: Gemini CLI
package: "@google/gemini-cli"
command: [gemini, --yolo, --skip-trust]
prompt: [gemini, --yolo, --skip-trust, "--prompt={prompt}"]
apis:
  - keys: [GEMINI_API_KEY]
    host: generativelanguage.googleapis.com
    base_url_variable: GOOGLE_GEMINI_BASE_URL
env:
  GEMINI_CLI_NO_RELAUNCH: "true" # avoids a second start of Node.js
copy: [.gemini/GEMINI.md, .gemini/commands, .gemini/skills, .gemini/agents, .agents/skills]
settings:
  .gemini/settings.json:
    keep: [model.name, ui.theme, general.vimMode, context.fileName]
    set: |
      {
        "general": {"enableAutoUpdate": false, "enableAutoUpdateNotification": false},
        "privacy": {"usageStatisticsEnabled": false},
        "security": {"auth": {"selectedType": "gemini-api-key"}, "folderTrust": {"enabled": false}}
      }
