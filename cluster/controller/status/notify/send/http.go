package send

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// The most bytes of text that each service takes, less room for the title and markup.
const (
	slackText   = 2900 // of 3,000 characters in a section
	discordText = 1700 // of 2,000 characters in a message
	ntfyText    = 3900 // of 4,096 bytes, beyond which a message becomes an attachment
)

// post makes one HTTP request on a connection that has passed the rules for addresses.
func post(conn net.Conn, where address, to Target, n cluster.Notification) (Result, error) {
	request, err := newRequest(where, to, n)
	if err != nil {
		return Result{}, err
	}
	if err := request.Write(conn); err != nil {
		return Result{}, err
	}
	reader := bufio.NewReader(conn)
	response, err := http.ReadResponse(reader, request)
	for err == nil && response.StatusCode < http.StatusOK { // such as 103 Early Hints
		response, err = http.ReadResponse(reader, request)
	}
	if err != nil {
		return Result{}, err
	}
	// The status decides, even if the body breaks off. Send closes the connection.
	answer, _ := io.ReadAll(io.LimitReader(response.Body, 2*maxAddress))
	status := response.StatusCode
	result := Result{Delivered: status/100 == 2, Answer: string(answer)}
	result.Outcome = strings.TrimSpace(fmt.Sprint("the receiver answered ", status, " ", http.StatusText(status)))
	if status/100 == 3 {
		result.Outcome, result.Answer = result.Outcome+", and redirects are not followed; use the final address", ""
	}
	if seconds, err := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16); err == nil {
		result.RetryAfter = time.Duration(seconds) * time.Second
	}
	return result, nil
}

func newRequest(where address, to Target, n cluster.Notification) (*http.Request, error) {
	type object = map[string]any
	method, target := http.MethodPost, *where.URL
	header := http.Header{"User-Agent": {"ciao"}, "Content-Type": {"application/json"}}
	var body []byte
	var err error
	switch to.Type {
	case cluster.ChannelHeartbeat:
		method = http.MethodGet
		header.Del("Content-Type")
	case cluster.ChannelWebhook:
		kind := "status.changed"
		if n.Test {
			kind = "channel.test"
		}
		body, err = json.Marshal(object{"type": kind, "timestamp": n.Time, "title": title(n), "data": n})
		now := strconv.FormatInt(time.Now().Unix(), 10)
		header.Set("Webhook-Id", n.ID)
		header.Set("Webhook-Timestamp", now)
		header.Set("Webhook-Signature", sign(to.Access.SigningKey, n.ID, now, body))
	case cluster.ChannelSlack:
		section := func(text string) object {
			return object{"type": "section", "text": object{"type": "plain_text", "text": text, "emoji": false}}
		}
		escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace
		body, err = json.Marshal(object{
			"text": escape(title(n)), "mrkdwn": false, "unfurl_links": false, "unfurl_media": false,
			"blocks": []object{section(escape(title(n))), section(text(n, slackText, escape))},
		})
	case cluster.ChannelDiscord:
		const suppressEmbeds = 1 << 2
		escape := strings.NewReplacer("`", "'").Replace // nothing else ends a code block
		content := "```\n" + escape(title(n)) + "\n\n" + text(n, discordText, escape) + "```"
		body, err = json.Marshal(object{"content": content, "allowed_mentions": object{"parse": []string{}}, "flags": suppressEmbeds})
		query := target.Query()
		query.Set("wait", "true") // otherwise Discord does not report a message that it fails to save
		target.RawQuery = query.Encode()
	case cluster.ChannelNtfy:
		body = []byte(text(n, ntfyText, nil))
		header.Set("Content-Type", "text/plain; charset=utf-8")
		header.Set("Title", mime.BEncoding.Encode("utf-8", title(n)))
		if len(n.Appeared) > 0 && n.Appeared[0].Severity == cluster.Error {
			header.Set("Priority", "high")
		}
	}
	request := &http.Request{Method: method, URL: &target, Header: header, Close: true}
	if len(body) > 0 {
		request.Body, request.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}
	if where.user+where.password != "" {
		request.SetBasicAuth(where.user, where.password)
	}
	return request, err
}

// Webhooks are signed by the symmetric scheme of Standard Webhooks.
const keyPrefix = "whsec_"

// NewSigningKey returns a key for the signatures of a webhook.
func NewSigningKey() string {
	key := make([]byte, 32)
	rand.Read(key)
	return keyPrefix + encode(string(key))
}

func sign(signingKey, id, timestamp string, body []byte) string {
	key, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(signingKey, keyPrefix)) // NewSigningKey has made it
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, body)
	return "v1," + encode(string(mac.Sum(nil)))
}

func encode(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
