package agenttest

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/ciaocloud/ciao/internal/require"
)

// start returns a server, and a client that sends all requests to its proxy.
func start(t *testing.T, fallback http.Handler) (*Server, *http.Client) {
	s, err := NewServer("key", fallback)
	require.NoError(t, err)
	t.Cleanup(s.Close)
	proxy, err := url.Parse(s.ProxyURL)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(s.CA)
	return s, &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(proxy), TLSClientConfig: &tls.Config{RootCAs: roots}}}
}

func post(t *testing.T, client *http.Client, url, key, body string) (status int, text string) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	require.NoError(t, err)
	request.Header.Set("Authorization", "Bearer "+key)
	response, err := client.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return response.StatusCode, string(data)
}

func TestEachAPIRunsTheCommandOnce(t *testing.T) {
	for url, test := range map[string]struct{ prompt, result string }{
		"https://api.anthropic.com/v1/messages": {
			`{"stream": true, "tools": [{"name": "Bash"}], "messages": [{"role": "user", "content": "Please run: touch a\nnot this"}`,
			`, {"role": "assistant"}, {"role": "user", "content": [{"type": "tool_result"}]}`,
		},
		"https://api.openai.com/v1/responses": {
			`{"tools": [{"name": "bash"}], "input": [{"role": "user", "content": [{"text": "\"run: touch a\""}]}`,
			`, {"type": "function_call_output"}`,
		},
		"https://generativelanguage.googleapis.com/v1beta/models/m:streamGenerateContent": {
			`{"tools": [{"functionDeclarations": [{"name": "run_shell_command"}]}], "contents": [{"role": "user", "parts": [{"text": "run: touch a"}]}`,
			`, {"role": "model"}, {"role": "user", "parts": [{"functionResponse": {}}]}`,
		},
	} {
		s, client := start(t, nil)
		if _, text := post(t, client, url, "key", test.prompt+"]}"); !strings.Contains(strings.ReplaceAll(text, `\"`, `"`), `"command":"touch a"`) || strings.Contains(text, Done) {
			t.Errorf("%s answers the prompt with %s", url, text)
		}
		if _, text := post(t, client, url, "key", test.prompt+test.result+"]}"); strings.Contains(text, "touch") || !strings.Contains(text, Done) {
			t.Errorf("%s answers the result with %s", url, text)
		}
		if status, _ := post(t, client, url, "wrong", test.prompt+"]}"); status != http.StatusUnauthorized {
			t.Errorf("%s answers a wrong key with %d", url, status)
		}
		if r := s.Requests(); len(r) != 3 || r[2].Key != "wrong" || "https://"+r[2].Host+r[2].Path != url || r[2].Time.IsZero() {
			t.Errorf("%s has recorded %+v", url, r)
		}
	}
}

func TestWebSocketKeepsTheConversation(t *testing.T) {
	_, client := start(t, nil)
	socket, _, err := websocket.Dial(t.Context(), "wss://api.openai.com/v1/responses",
		&websocket.DialOptions{HTTPClient: client, HTTPHeader: http.Header{"Authorization": {"Bearer key"}}})
	require.NoError(t, err)
	defer socket.CloseNow()
	for _, step := range []struct{ request, want string }{
		{`{"generate": false, "input": [{"tools": [{"name": "functions", "tools": [{"name": "exec"}]}]}]}`, "response.created"},
		{`{"previous_response_id": "a", "input": [{"role": "user", "content": "run: touch a"}]}`, "tools.exec_command("},
		{`{"previous_response_id": "b", "input": [{"type": "custom_tool_call_output"}]}`, Done},
	} {
		require.NoError(t, socket.Write(t.Context(), websocket.MessageText, []byte(step.request)))
		events := ""
		for !strings.Contains(events, "response.completed") {
			_, event, err := socket.Read(t.Context())
			require.NoError(t, err)
			events += string(event)
		}
		if !strings.Contains(events, step.want) {
			t.Errorf("%s: got %s", step.request, events)
		}
	}
}

func TestOtherHosts(t *testing.T) {
	s, client := start(t, nil)
	if _, err := client.Get("https://other.test"); err == nil || !slices.Equal(s.Refused(), []string{"other.test:443"}) {
		t.Errorf("got %v; refused: %q", err, s.Refused())
	}
	s, client = start(t, http.NotFoundHandler())
	if status, _ := post(t, client, "http://other.test", "", ""); status != http.StatusNotFound || s.Refused() != nil {
		t.Errorf("with a fallback: status %d; refused: %q", status, s.Refused())
	}
}
