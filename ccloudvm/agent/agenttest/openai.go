package agenttest

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/coder/websocket"
)

// serveResponses answers a request to the OpenAI Responses API with an event stream.
func serveResponses(w http.ResponseWriter, body []byte) error {
	events, err := respond(new(conversation), body)
	if err == nil {
		writeEvents(w, events...)
	}
	return err
}

// serveResponsesSocket serves the same API over a WebSocket. A request there carries only the items
// since the previous response, so the conversation lasts as long as the connection.
func (a *API) serveResponsesSocket(w http.ResponseWriter, r *http.Request) {
	socket, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer socket.CloseNow()
	socket.SetReadLimit(maxBody)
	for c := new(conversation); ; {
		_, body, err := socket.Read(r.Context())
		if err != nil {
			return
		}
		a.record(r, body)
		events, err := respond(c, body)
		if err != nil {
			socket.Close(websocket.StatusInvalidFramePayloadData, "invalid request")
			return
		}
		for _, event := range events {
			if socket.Write(r.Context(), websocket.MessageText, []byte(marshal(event))) != nil {
				return
			}
		}
	}
}

// An openAITool is a tool, or a namespace of tools.
type openAITool struct {
	Name  string
	Tools []openAITool
}

func (c *conversation) offer(tools []openAITool) {
	for _, tool := range tools {
		c.tools = append(c.tools, tool.Name)
		c.offer(tool.Tools)
	}
}

// respond adds a request to the conversation, and returns the events of the response.
func respond(c *conversation, body []byte) ([]object, error) {
	var request struct {
		Model    string
		Previous string `json:"previous_response_id"`
		Generate *bool  // false only warms up the connection
		Tools    []openAITool
		Input    []struct {
			Role, Type string
			Content    content
			Tools      []openAITool
		}
	}
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, err
	}
	if request.Previous == "" {
		*c = conversation{}
	}
	c.offer(request.Tools)
	for _, item := range request.Input {
		c.offer(item.Tools)
		switch {
		case item.Role == "user":
			c.userSaid(string(item.Content))
		case item.Role == "assistant", item.Type == "function_call_output", item.Type == "custom_tool_call_output":
			c.modelSpoke()
		}
	}

	response := object{"id": newID("resp"), "object": "response", "created_at": time.Now().Unix(), "model": request.Model,
		"usage": object{"input_tokens": 1, "output_tokens": 1, "total_tokens": 2}}
	events := []object{{"type": "response.created", "response": response}}
	if request.Generate == nil || *request.Generate {
		events = append(events, itemEvents(c.answer())...)
		c.modelSpoke()
	}
	return append(events, object{"type": "response.completed", "response": response}), nil
}

// itemEvents returns the events that stream an answer as one output item.
func itemEvents(a answer) []object {
	id := newID("item")
	event := func(kind string, item object) object {
		return object{"type": "response.output_item." + kind, "output_index": 0, "item": item}
	}
	if a.tool != "" {
		call := object{"type": "function_call", "id": id, "call_id": newID("call"), "name": a.tool, "status": "completed"}
		if a.script != "" {
			call["type"], call["input"] = "custom_tool_call", a.script
		} else {
			call["arguments"] = marshal(a.arguments)
		}
		return []object{event("added", call), event("done", call)}
	}
	message := func(parts []object) object {
		return object{"type": "message", "id": id, "role": "assistant", "content": parts}
	}
	return []object{
		event("added", message([]object{})),
		{"type": "response.output_text.delta", "item_id": id, "output_index": 0, "content_index": 0, "delta": a.text},
		event("done", message([]object{{"type": "output_text", "text": a.text, "annotations": []object{}}})),
	}
}
