package agenttest

import (
	"encoding/json"
	"maps"
	"net/http"
)

// serveMessages answers a request to the Anthropic Messages API.
func serveMessages(w http.ResponseWriter, body []byte) error {
	var request struct {
		Model    string
		Stream   bool
		Tools    []struct{ Name string }
		Messages []struct {
			Role    string
			Content content
		}
	}
	if err := json.Unmarshal(body, &request); err != nil {
		return err
	}
	var c conversation
	for _, tool := range request.Tools {
		c.tools = append(c.tools, tool.Name)
	}
	for _, message := range request.Messages {
		switch message.Role {
		case "user":
			c.userSaid(string(message.Content))
		case "assistant":
			c.modelSpoke()
		}
	}

	a := c.answer()
	stop, block, delta := "end_turn", object{"type": "text", "text": a.text}, object{"type": "text_delta", "text": a.text}
	start := object{"type": "text", "text": ""}
	if a.tool != "" {
		stop, block = "tool_use", object{"type": "tool_use", "id": newID("toolu"), "name": a.tool, "input": a.arguments}
		start, delta = maps.Clone(block), object{"type": "input_json_delta", "partial_json": marshal(a.arguments)}
		start["input"] = object{}
	}
	usage := object{"input_tokens": 1, "output_tokens": 1}
	message := object{"type": "message", "id": newID("msg"), "role": "assistant", "model": request.Model, "content": []object{}, "usage": usage}
	if !request.Stream {
		message["content"], message["stop_reason"] = []object{block}, stop
		writeJSON(w, message)
		return nil
	}
	writeEvents(w,
		object{"type": "message_start", "message": message},
		object{"type": "content_block_start", "index": 0, "content_block": start},
		object{"type": "content_block_delta", "index": 0, "delta": delta},
		object{"type": "content_block_stop", "index": 0},
		object{"type": "message_delta", "delta": object{"stop_reason": stop}, "usage": usage},
		object{"type": "message_stop"})
	return nil
}
