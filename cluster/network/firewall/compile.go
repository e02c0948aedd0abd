package firewall

import (
	"fmt"
	"strings"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Compile turns a rule in nft's syntax into the kernel's expressions. It supports the known fields
// (compared with a value, a wildcard name, a prefix, a range of ports or a set), concatenations
// with a set, and the statements counter, accept, drop, reject, jump, goto, vmap, masquerade, dnat,
// snat, notrack, add, update, mark set and tcp option maxseg size set.
// family is bridge, ip or ip6.
func Compile(family, text string) ([]expr.Any, error) {
	c := compiler{family: family, words: strings.Fields(text)}
	for len(c.words) > 0 {
		if err := c.next(); err != nil {
			return nil, fmt.Errorf("rule %q: %w", text, err)
		}
	}
	return c.exprs, nil
}

type compiler struct {
	family string
	words  []string
	exprs  []expr.Any

	network   uint16 // EtherType that the rule has already checked
	transport byte   // protocol that the rule has already checked
}

func (c *compiler) next() error {
	if len(c.words) > 1 && c.words[1] == "mark" && (c.words[0] == "ct" || c.words[0] == "meta") {
		return c.mark()
	}
	switch word := c.words[0]; word {
	case "counter":
		c.emit(&expr.Counter{})
	case "accept":
		c.emit(&expr.Verdict{Kind: expr.VerdictAccept})
	case "drop":
		c.emit(&expr.Verdict{Kind: expr.VerdictDrop})
	case "masquerade":
		c.emit(&expr.Masq{})
	case "notrack":
		c.emit(&expr.Notrack{})
	case "tcp":
		if len(c.words) > 1 && c.words[1] == "option" {
			return c.clamp()
		}
		return c.match()
	case "ct":
		return c.connection()
	case "reject":
		return c.reject()
	case "dnat", "snat":
		return c.translate()
	case "jump", "goto":
		return c.jump()
	case "add", "update":
		return c.note()
	default:
		return c.match()
	}
	c.words = c.words[1:]
	return nil
}

func (c *compiler) emit(exprs ...expr.Any) { c.exprs = append(c.exprs, exprs...) }

// clamp compiles tcp option maxseg size set SIZE. The kernel only ever lowers that option.
func (c *compiler) clamp() error {
	const maxSegmentSize = 2 // the option's kind (RFC 9293, section 3.2)
	text, found := strings.CutPrefix(strings.Join(c.words, " "), "tcp option maxseg size set ")
	size, err := parsePort(text)
	if !found || err != nil {
		return fmt.Errorf("after tcp option, the rule must end with maxseg size set SIZE")
	}
	c.words = nil
	c.emit(&expr.Immediate{Register: register, Data: size},
		&expr.Exthdr{SourceRegister: register, Type: maxSegmentSize, Offset: 2, Len: 2, Op: expr.ExthdrOpTcpopt})
	return nil
}

// mark compiles ct mark set NUMBER and meta mark set ct mark.
func (c *compiler) mark() error {
	statement := strings.Join(c.words, " ")
	c.words = nil
	if statement == "meta mark set ct mark" {
		c.emit(&expr.Ct{Key: expr.CtKeyMARK, Register: register}, &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: register})
		return nil
	}
	var mark uint32
	if _, err := fmt.Sscanf(statement+"\n", "ct mark set %v\n", &mark); err != nil {
		return fmt.Errorf("the rule must end with ct mark set NUMBER, or meta mark set ct mark: %w", err)
	}
	c.emit(&expr.Immediate{Register: register, Data: binaryutil.NativeEndian.PutUint32(mark)},
		&expr.Ct{Key: expr.CtKeyMARK, SourceRegister: true, Register: register})
	return nil
}

// connection compiles ct state WORD,WORD and ct status WORD.
func (c *compiler) connection() error {
	if len(c.words) < 3 {
		return fmt.Errorf("after ct, a field and a value are missing")
	}
	var bits map[string]uint32
	var key expr.CtKey
	switch c.words[1] {
	case "state":
		key = expr.CtKeySTATE
		bits = map[string]uint32{"established": expr.CtStateBitESTABLISHED, "related": expr.CtStateBitRELATED, "new": expr.CtStateBitNEW}
	case "status":
		key = expr.CtKeySTATUS
		bits = map[string]uint32{"dnat": destinationTranslated}
	default:
		return fmt.Errorf("after ct, only state and status are supported")
	}
	var mask uint32
	for name := range strings.SplitSeq(c.words[2], ",") {
		if bits[name] == 0 {
			return fmt.Errorf("unknown connection %s %q", c.words[1], name)
		}
		mask |= bits[name]
	}
	c.words = c.words[3:]
	c.emit(&expr.Ct{Register: register, Key: key},
		&expr.Bitwise{SourceRegister: register, DestRegister: register, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(mask), Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: register, Data: make([]byte, 4)})
	return nil
}

// destinationTranslated is IPS_DST_NAT (linux/netfilter/nf_conntrack_common.h).
const destinationTranslated = 1 << 5

// reject compiles reject, which answers "port unreachable", and reject with tcp reset.
func (c *compiler) reject() error {
	portUnreachable := map[string]uint8{"ip": 3, "ip6": 4}[c.family] // RFC 792, RFC 4443
	switch rest := strings.Join(c.words[1:], " "); {
	case c.family == "bridge":
		return fmt.Errorf("reject is not supported on a bridge")
	case rest == "":
		c.emit(&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: portUnreachable})
	case rest == "with tcp reset" && c.transport == unix.IPPROTO_TCP:
		c.emit(&expr.Reject{Type: unix.NFT_REJECT_TCP_RST})
	default:
		return fmt.Errorf("after reject, only \"with tcp reset\" is supported, in a rule that matches TCP")
	}
	c.words = nil
	return nil
}

// balance compiles dnat to numgen random mod N offset N map @MAP [: PORT], for IPv4.
func (c *compiler) balance() error {
	statement, port, withPort := strings.Cut(strings.Join(c.words, " "), mapsTo)
	pick := &expr.Numgen{Register: register, Type: unix.NFT_NG_RANDOM}
	lookup := &expr.Lookup{SourceRegister: register, DestRegister: register, IsDestRegSet: true}
	if _, err := fmt.Sscanf(statement+"\n", "dnat to numgen random mod %d offset %d map @%s\n", &pick.Modulus, &pick.Offset, &lookup.SetName); err != nil {
		return fmt.Errorf("after numgen, want random mod N offset N map @MAP: %w", err)
	}
	c.words = nil
	c.emit(pick, lookup)
	return c.nat(&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: register}, port, withPort)
}

// translate compiles dnat to ADDRESS[:PORT] and snat to ADDRESS[:PORT]. An IPv6 address with a port
// needs brackets.
func (c *compiler) translate() error {
	if len(c.words) < 3 || c.words[1] != "to" {
		return fmt.Errorf("after %s, an address is missing", c.words[0])
	}
	if c.words[2] == "numgen" {
		return c.balance()
	}
	nat := &expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: register}
	if c.words[0] == "snat" {
		nat.Type = expr.NATTypeSourceNAT
	}
	to, port, withPort := c.words[2], "", false
	if at := strings.LastIndex(to, ":"); at >= 0 && (c.family != "ip6" || strings.HasPrefix(to, "[")) {
		to, port, withPort = strings.Trim(to[:at], "[]"), to[at+1:], true
	}
	parse := parseAddress
	if c.family == "ip6" {
		nat.Family, parse = unix.NFPROTO_IPV6, parseAddress6
	}
	address, err := parse(to)
	if err != nil {
		return err
	}
	c.words = c.words[3:]
	c.emit(&expr.Immediate{Register: register, Data: address})
	return c.nat(nat, port, withPort)
}

// nat ends a translation whose address is in the register.
func (c *compiler) nat(nat *expr.NAT, port string, withPort bool) error {
	if withPort {
		number, err := parsePort(port)
		if err != nil {
			return err
		}
		// the port follows the 16 bytes of the address's register, even if the address is shorter
		nat.RegProtoMin, nat.Specified = register+1, true
		c.emit(&expr.Immediate{Register: register + 1, Data: number})
	}
	c.emit(nat)
	return nil
}

// jump compiles jump CHAIN and goto CHAIN.
func (c *compiler) jump() error {
	if len(c.words) != 2 {
		return fmt.Errorf("after %s, the rule must end with a chain", c.words[0])
	}
	verdict := &expr.Verdict{Kind: expr.VerdictJump, Chain: c.words[1]}
	if c.words[0] == "goto" {
		verdict.Kind = expr.VerdictGoto
	}
	c.emit(verdict)
	c.words = nil
	return nil
}

// note compiles add @SET { FIELD [. FIELD]… }, and update, which also renews the element's timeout.
func (c *compiler) note() error {
	if len(c.words) < 5 || !strings.HasPrefix(c.words[1], "@") || c.words[2] != "{" {
		return fmt.Errorf("after %s, a set and a field in braces are missing", c.words[0])
	}
	statement := &expr.Dynset{SrcRegKey: register, SetName: c.words[1][1:], Operation: unix.NFT_DYNSET_OP_ADD}
	if c.words[0] == "update" {
		statement.Operation = unix.NFT_DYNSET_OP_UPDATE
	}
	c.words = c.words[3:]
	operands, err := c.operands()
	if err != nil {
		return err
	}
	if len(c.words) == 0 || c.words[0] != "}" {
		return fmt.Errorf("a closing brace is missing")
	}
	c.words = c.words[1:]
	for _, f := range operands {
		c.bind(f)
	}
	c.emit(append(concatenate(operands), statement)...)
	return nil
}
