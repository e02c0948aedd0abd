package redact

import (
	"encoding/base64"
	"encoding/pem"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestKeysInEveryForm(t *testing.T) {
	content, _ := base64.StdEncoding.DecodeString(strings.Repeat("+/Secret", 24))
	key := string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: content}))
	public := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: content}))
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	for name, form := range map[string]string{
		"login file":     "# Keep this file secret\nciao-login: 1\n" + public + key + public,
		"quoted":         strings.Trim(strconv.Quote(key), `"`),
		"on one line":    strings.Join(strings.Fields(key), " "),
		"CR LF":          strings.ReplaceAll(key, "\n", "\r\n"),
		"lower case":     strings.ToLower(key),
		"in a URL":       url.QueryEscape(strings.TrimSpace(key)),
		"its directory":  path.Dir(key),
		"its base name":  path.Base(key),
		"base64":         encode(key),
		"base64, plus 1": encode(" " + key),
		"base64, plus 2": encode("  " + key),
		"wrapped base64": regexp.MustCompile(".{76}").ReplaceAllString(encode(public+key), "$0\n"),
	} {
		if got := Text("open (" + form + "): no such file"); got != "open ([private key]): no such file" || !HasKey(form) {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestTokensAndPasswords(t *testing.T) {
	//lint:ignore SA1007 the error is the input
	_, unparsed := url.Parse("https://ann:pass/word@host")
	for text, want := range map[string]string{
		"no ciao1.9f3c.ABCDEFGHIJKLMNOP here": "no ciao1.9f3c.xxxxx here",
		"ciao_key_ABCDEFGHIJKLMNOP":           "ciao_key_xxxxx",
		"rest:https://ann@x:p@ss@host/a":      "rest:https://ann@x:xxxxx@host/a",
		"open /home/redis:/ann:pass@host":     "open /home/redis:/ann:xxxxx@host",
		unparsed.Error():                      `parse "https://ann:xxxxx@host": invalid port ":xxxxx" after host`,
	} {
		if got := Text(text); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestOtherTextIsUnchanged(t *testing.T) {
	for _, text := range []string{
		"a token, such as ciao1.9f3c….K7QX…",
		"https://registry:5000/app@sha256:" + strings.Repeat("0f", 64),
		"open ciao_key_for_production_deploys.txt",
		"https://[::1]:8889/v1/users/ann@blue",
		"ssh://git@host:22/a, and app:1@sha256:0f",
	} {
		if got := Text(text); got != text {
			t.Errorf("%s became %s", text, got)
		}
	}
}
