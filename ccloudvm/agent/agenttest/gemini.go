package agenttest

import (
	"encoding/json"
	"net/http"
)

// geminiVerdict is valid for each of Gemini CLI's requests for JSON, which select a model or the
// next speaker. The client retries an answer that it cannot parse.
var geminiVerdict = object{"reasoning": "mock", "model_choice": "flash", "complexity_reasoning": "mock", "complexity_score": 1, "next_speaker": "user"}

// serveGemini answers generateContent and streamGenerateContent.
func serveGemini(w http.ResponseWriter, body []byte, stream bool) error {
	var request struct {
		GenerationConfig struct{ ResponseMimeType string }
		Tools            []struct{ FunctionDeclarations []struct{ Name string } }
		Contents         []struct {
			Role  string
			Parts content
		}
	}
	if err := json.Unmarshal(body, &request); err != nil {
		return err
	}
	var c conversation
	for _, tool := range request.Tools {
		for _, function := range tool.FunctionDeclarations {
			c.tools = append(c.tools, function.Name)
		}
	}
	for _, message := range request.Contents {
		if message.Role == "model" {
			c.modelSpoke()
		} else {
			c.userSaid(string(message.Parts))
		}
	}

	a := c.answer()
	part := object{"text": a.text}
	if a.tool != "" {
		part = object{"functionCall": object{"name": a.tool, "args": a.arguments}}
	} else if request.GenerationConfig.ResponseMimeType == "application/json" {
		part = object{"text": marshal(geminiVerdict)}
	}
	response := object{
		"candidates":    []object{{"index": 0, "finishReason": "STOP", "content": object{"role": "model", "parts": []object{part}}}},
		"usageMetadata": object{"promptTokenCount": 1, "candidatesTokenCount": 1, "totalTokenCount": 2},
	}
	if stream {
		writeEvents(w, response)
	} else {
		writeJSON(w, response)
	}
	return nil
}
