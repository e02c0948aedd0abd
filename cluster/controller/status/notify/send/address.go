package send

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"net/mail"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// Bounds of a channel's settings.
const (
	maxAddress    = 2048
	maxCredential = 1024
	maxCA         = 32 << 10
	maxRecipients = 10
	maxMailbox    = 254
)

var defaultPorts = map[string]string{"https": "443", "http": "80", "smtp": "587", "smtps": "465", "smtp+plain": "25"}

// address is a valid address of a channel.
type address struct {
	*url.URL
	port           uint16
	plain          bool // without TLS
	local          bool // on the controller's machine
	user, password string
}

// Validate checks a channel's type, address, credentials and mailboxes. Errors have the class
// cluster.ErrInvalid or cluster.ErrPermission, and quote none of them.
func Validate(c cluster.Channel, access cluster.ChannelAccess) error {
	if !slices.Contains(cluster.ChannelTypes(), c.Type) {
		return fmt.Errorf("type: %w: choose mail, webhook, slack, discord, ntfy or heartbeat", cluster.ErrInvalid)
	}
	if _, err := parse(c, access); err != nil {
		return err
	}
	var problems cluster.Problems
	problems.AddIf(access.CA != "" && (len(access.CA) > maxCA || strings.Contains(access.CA, "PRIVATE KEY") || !x509.NewCertPool().AppendCertsFromPEM([]byte(access.CA))),
		"ca", "must hold only certificates in PEM format, of at most %d KiB", maxCA>>10)
	if c.Type != cluster.ChannelMail {
		problems.AddIf(c.From != "" || len(c.To) > 0, "to", "only mail has a sender and recipients; omit them")
		return problems.Err()
	}
	problems.AddIf(!isMailbox(c.From), "from", "must be the sender's mail address, such as ciao@example.com")
	problems.AddIf(len(c.To) == 0 || len(c.To) > maxRecipients || slices.ContainsFunc(c.To, func(to string) bool { return !isMailbox(to) }),
		"to", "must be 1 to %d mail addresses, such as ann@example.com", maxRecipients)
	return problems.Err()
}

// isMailbox accepts only a bare ASCII address, which is safe in a header and in an SMTP command.
func isMailbox(text string) bool {
	parsed, err := mail.ParseAddress(text)
	return err == nil && parsed.Address == text && len(text) <= maxMailbox && !strings.ContainsFunc(text, notGraphicASCII)
}

func notGraphicASCII(r rune) bool { return r <= ' ' || r > '~' }

func parse(c cluster.Channel, access cluster.ChannelAccess) (a address, err error) {
	invalid := func(format string, args ...any) (address, error) {
		return address{}, fmt.Errorf("address: %w: %s", cluster.ErrInvalid, fmt.Sprintf(format, args...))
	}
	reserved := func(what string) (address, error) {
		return address{}, fmt.Errorf("address: %w: only an operator may name %s", cluster.ErrPermission, what)
	}
	schemes, form := []string{"https", "http"}, "https://HOST/PATH"
	if c.Type == cluster.ChannelMail {
		schemes, form = []string{"smtp", "smtps", "smtp+plain"}, "smtp://HOST[:PORT] for STARTTLS, or smtps://HOST[:PORT] for TLS"
	}
	if len(access.Address) > maxAddress || strings.ContainsFunc(access.Address, notGraphicASCII) {
		return invalid("it must be one URL of at most %d ASCII characters, without spaces", maxAddress)
	}
	if a.URL, err = url.Parse(access.Address); err != nil || !slices.Contains(schemes, a.Scheme) || a.Hostname() == "" {
		return invalid("write %s", form)
	}
	port, err := strconv.ParseUint(cmp.Or(a.Port(), defaultPorts[a.Scheme]), 10, 16)
	ip, _ := netip.ParseAddr(a.Hostname()) // it may be a name
	a.port, a.plain = uint16(port), a.Scheme == "http" || a.Scheme == "smtp+plain"
	a.local = ip.Unmap().IsLoopback() || strings.EqualFold(a.Hostname(), "localhost")
	password, _ := a.User.Password()
	a.user, a.password = cmp.Or(access.User, a.User.Username()), cmp.Or(access.Password, password)
	switch credentials, hasPath := a.user+a.password, strings.Trim(a.Path, "/") != ""; {
	case err != nil || port == 0:
		return invalid("its port must be from 1 to 65535")
	case a.plain && !c.Trusted:
		return reserved("a server without TLS")
	case a.local && !c.Trusted:
		return reserved("a server on the controller's machine")
	case a.plain && !a.local && credentials != "":
		return invalid("the password would cross the network without TLS; write %s", form)
	case len(credentials) > maxCredential || strings.ContainsFunc(credentials, unicode.IsControl):
		return invalid("its user and password must each be one line, of at most %d bytes together", maxCredential)
	case c.Type == cluster.ChannelMail && (hasPath || a.RawQuery != "" || a.Fragment != ""):
		return invalid("write %s", form)
	case c.Type == cluster.ChannelMail && (a.user == "") != (a.password == ""):
		return invalid("a mail server needs both a user and a password, or neither")
	case c.Type == cluster.ChannelNtfy && !hasPath:
		return invalid("it has no topic; write https://HOST/TOPIC")
	}
	return a, nil
}

// conceal removes the address and credentials from a receiver's answer. Parts that are too short to
// be secrets stay, because replacing them would garble the text.
func (a address) conceal(text string, access cluster.ChannelAccess) string {
	const shortest = 6
	parts := strings.FieldsFunc(a.Path+"/"+a.EscapedPath()+"/"+a.RawQuery, func(r rune) bool { return strings.ContainsRune("/&=", r) })
	for _, values := range a.Query() {
		parts = append(parts, values...)
	}
	parts = append(parts, a.user, a.Path, a.Hostname(), encode(a.user+":"+a.password), encode("\x00"+a.user+"\x00"+a.password), encode(a.password))
	parts = slices.DeleteFunc(parts, func(part string) bool { return len(part) < shortest })
	parts = append(parts, access.Address, a.password)
	sorting.Sort(parts, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, part := range parts {
		if part != "" {
			pairs = append(pairs, part, "[hidden]")
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}
