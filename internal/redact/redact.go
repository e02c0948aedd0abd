// Package redact removes credentials from messages. A message that quotes a file name, an address
// or another name would otherwise print a credential that was given in its place.
//
// It recognizes private keys in PEM, also encoded once more in base64, ciao's own tokens, and
// passwords in URLs. A bare password looks like any other name, and is not recognized.
package redact

import (
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

// Parts of a PEM file. Its line ends may have become spaces, or have been escaped for Go or a URL.
const (
	space       = `(?:\s|\\+[nrt]|%0A|%0D|%20)`
	body        = `[\w+/=\s\\%>]*`
	label       = `[\w %+]*PRIVATE(?: |%20|\+)KEY-----`
	certificate = `-----BEGIN CERTIFICATE-----` + body + `-----END CERTIFICATE-----`
)

var (
	// keyFile matches a key with the rest of its login file, or either half of a truncated key.
	keyFile = lazyregexp.New(`(?is)(?:# Keep this file secret.*?)?(?:` + certificate + space + `*)*` +
		`(?:-----BEGIN` + label + `(?:.*?-----END` + label + `|` + body + `)|` + body + `-----END` + label + `)` +
		`(?:` + space + `*` + certificate + `)*(?:\r?\n|\\n)?`)
	encoded = lazyregexp.New(`(?:[\w+/]{60,}` + space + `*)+[\w+/]*=*`)
	spaces  = lazyregexp.New(space)
	// encodedLabel is "PRIVATE KEY" in base64, at each of the three possible offsets, from UTF-8
	// and from UTF-16.
	encodedLabel = lazyregexp.New(`UFJJVkFURSBLRV|BSSVZBVEUgS0VZ|QUklWQVRFIEtFW|UABSAEkAVgBBAFQARQAgAEsA|AFIASQBWAEEAVABFACAASwBF|UgBJAFYAQQBUAEUAIABLAEUA`)

	token = lazyregexp.New(`(ciao1\.[0-9a-f]+\.)[\w-]{16,}|(ciao_(?:key|metrics|session|invitation)_)(?:[A-Z2-7]{16,}|[a-z2-7]{26,})`)
	// userinfo also matches after one slash, which is what remains of a URL in a cleaned path.
	userinfo = lazyregexp.New(`(://?[^\s/:"\[]*:)([^\s"]+)@`)
	// portAndPath is not a password: https://registry:5000/app@sha256:….
	portAndPath = lazyregexp.New(`^\d{1,5}/`)
)

const (
	hiddenKey = "[private key]"
	hidden    = "xxxxx" // as in url.URL.Redacted
)

// Text returns a message without the credentials in it.
func Text(message string) string {
	message = withoutKeys(message)
	for _, found := range userinfo.FindAllStringSubmatch(message, -1) {
		password := found[2]
		if portAndPath.MatchString(password) || password == "***" { // net/http has hidden it
			continue
		}
		message = strings.ReplaceAll(message, found[0], found[1]+hidden+"@")
		if end := strings.IndexAny(password, "/?#"); end > 0 { // url.Parse quotes this part as a port
			message = strings.ReplaceAll(message, `":`+password[:end]+`"`, `":`+hidden+`"`)
		}
	}
	return message
}

// HasKey reports whether a value contains a private key or a token.
func HasKey(value string) bool { return withoutKeys(value) != value }

func withoutKeys(text string) string {
	// Every command checks its arguments, so ordinary ones must not compile the expressions.
	if strings.Contains(text, "-----") {
		text = keyFile.ReplaceAllLiteralString(text, hiddenKey)
	}
	if strings.Contains(text, "ciao1.") || strings.Contains(text, "ciao_") {
		text = token.ReplaceAllString(text, "${1}${2}"+hidden)
	}
	const shortestEncodedKey = 150
	if len(text) < shortestEncodedKey {
		return text
	}
	return encoded.ReplaceAllStringFunc(text, func(run string) string {
		if encodedLabel.MatchString(spaces.ReplaceAllLiteralString(run, "")) {
			return hiddenKey
		}
		return run
	})
}
