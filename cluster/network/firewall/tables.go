package firewall

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/network"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// textData is the type of user data with a rule's text. nft shows the comment and ignores this.
const textData = userdata.Type(200)

// elementsPerMessage keeps a list of elements within 64 KiB, the longest netlink attribute.
const elementsPerMessage = 512

// socketBuffer is large enough for the largest transaction: a table with the ports and security
// groups of a large node. It is a limit, and reserves no memory.
const socketBuffer = 512 << 20

// Tables reads and changes the nftables tables of one namespace. Open it, use it once, and close
// it. The changes of a failed Change are dropped.
type Tables struct{ conn *nftables.Conn }

// OpenTables connects to the namespace with the given descriptor.
func OpenTables(namespace int) (*Tables, error) {
	conn, err := nftables.New(nftables.WithNetNSFd(namespace), nftables.AsLasting(), nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetWriteBuffer(socketBuffer), c.SetReadBuffer(socketBuffer))
	}))
	return &Tables{conn}, cluster.Wrap(err, "open nftables")
}

// WithTables calls use with the tables of a namespace.
func WithTables(namespace *os.File, use func(*Tables) error) error {
	tables, err := OpenTables(int(namespace.Fd()))
	if err != nil {
		return err
	}
	defer tables.Close()
	return use(tables)
}

// Close ends the connection to the kernel.
func (t *Tables) Close() error { return t.conn.CloseLasting() }

var families = map[string]nftables.TableFamily{"bridge": nftables.TableFamilyBridge, "ip": nftables.TableFamilyIPv4, "ip6": nftables.TableFamilyIPv6}

// Read reads the tables named name.
func (t *Tables) Read(name string) (map[network.TableID]network.Table, error) {
	tables := map[network.TableID]network.Table{}
	for family, number := range families {
		listed, err := t.conn.ListTablesOfFamily(number)
		if err != nil {
			return nil, fmt.Errorf("list nftables tables: %w", err)
		}
		for _, table := range listed {
			if table.Name != name {
				continue
			}
			id := network.TableID{Family: family, Name: name}
			if tables[id], err = t.readTable(id, table); err != nil {
				return nil, fmt.Errorf("read nftables table %s: %w", id, err)
			}
		}
	}
	return tables, nil
}

func (t *Tables) readTable(id network.TableID, table *nftables.Table) (network.Table, error) {
	read := network.Table{ID: id}
	sets, err := t.conn.GetSets(table)
	if err != nil {
		return read, err
	}
	for _, set := range sets {
		found := network.Set{Name: set.Name, Type: set.KeyType.Name, Noted: set.Dynamic, Timeout: set.Timeout, Elements: map[string]bool{}}
		if set.KeyType == nftables.TypeVerdict { // the library reports the values' type as the key's
			found.Type = verdictMap
		} else if set.IsMap {
			found.Type += mapsTo + set.DataType.Name
		}
		if !found.Noted {
			elements, err := t.conn.GetSetElements(set)
			if err != nil {
				return read, err
			}
			for _, element := range elements {
				found.Elements[decodeElement(found.Type, element)] = true
			}
		}
		read.Sets = append(read.Sets, found)
	}
	chains, err := t.conn.ListChainsOfTableFamily(table.Family)
	if err != nil {
		return read, err
	}
	for _, chain := range chains {
		if chain.Table.Name != table.Name {
			continue
		}
		found, err := t.readChain(table, chain)
		if err != nil {
			return read, err
		}
		read.Chains = append(read.Chains, found)
	}
	sorting.Sort(read.Sets, func(a, b network.Set) int { return strings.Compare(a.Name, b.Name) })
	sorting.Sort(read.Chains, func(a, b network.Chain) int { return strings.Compare(a.Name, b.Name) })
	return read, nil
}

func (t *Tables) readChain(table *nftables.Table, chain *nftables.Chain) (network.Chain, error) {
	read := network.Chain{Name: chain.Name, Type: string(chain.Type)}
	if chain.Hooknum != nil && chain.Priority != nil && chain.Policy != nil {
		read.Hook, read.Priority, read.Policy = hooks[*chain.Hooknum], int(*chain.Priority), "accept"
		if *chain.Policy == nftables.ChainPolicyDrop {
			read.Policy = "drop"
		}
	}
	rules, err := t.conn.GetRules(table, chain)
	if err != nil {
		return read, err
	}
	for _, rule := range rules {
		name, _ := userdata.GetString(rule.UserData, userdata.TypeComment)
		read.Rules = append(read.Rules, network.Rule{Name: name, Text: string(userdata.Get(rule.UserData, textData))})
	}
	return read, nil
}

// Counters returns how many packets each named rule with a counter has matched, in all chains of
// the tables named name.
func (t *Tables) Counters(name string) (map[string]uint64, error) {
	counters := map[string]uint64{}
	for _, family := range families {
		chains, err := t.conn.ListChainsOfTableFamily(family)
		if err != nil {
			return nil, fmt.Errorf("list nftables chains: %w", err)
		}
		for _, chain := range chains {
			if chain.Table.Name != name {
				continue
			}
			rules, err := t.conn.GetRules(chain.Table, chain)
			if err != nil {
				return nil, fmt.Errorf("read nftables chain %s: %w", chain.Name, err)
			}
			for _, rule := range rules {
				comment, _ := userdata.GetString(rule.UserData, userdata.TypeComment)
				for _, e := range rule.Exprs {
					if counter, ok := e.(*expr.Counter); ok {
						counters[comment] += counter.Packets
					}
				}
			}
		}
	}
	return counters, nil
}

// Change makes all changes in one transaction.
func (t *Tables) Change(changes []network.TableChange) error {
	for _, change := range changes {
		if err := t.stage(change); err != nil {
			return err
		}
	}
	return cluster.Wrap(t.conn.Flush(), "change nftables")
}

func (t *Tables) stage(change network.TableChange) error {
	id := change.Table.ID
	table := &nftables.Table{Name: id.Name, Family: families[id.Family]}
	if change.Remove || change.Replace {
		t.conn.AddTable(table) // so that it exists and can be deleted
		t.conn.DelTable(table)
	}
	if change.Remove {
		return nil
	}
	if change.Replace {
		t.conn.AddTable(table)
		change = network.TableChange{Table: change.Table, AddSets: change.Table.Sets, AddChains: change.Table.Chains}
		for _, set := range change.AddSets {
			change.Add = append(change.Add, network.SetElements{Set: set.Name, Elements: slices.Collect(maps.Keys(set.Elements))})
		}
	}
	// Rules and elements refer to sets and chains, so those are added first and deleted last.
	for _, chain := range change.AddChains {
		t.stageChain(table, chain)
	}
	if err := t.stageSets(table, change); err != nil {
		return err
	}
	for _, chain := range change.Rewrite {
		t.conn.FlushChain(&nftables.Chain{Name: chain.Name, Table: table})
	}
	for _, chain := range slices.Concat(change.AddChains, change.Rewrite) {
		if err := t.stageRules(&nftables.Chain{Name: chain.Name, Table: table}, id.Family, chain.Rules); err != nil {
			return err
		}
	}
	t.stageDeletions(table, change)
	return nil
}

// stageSets adds the new sets, and changes the elements of all.
func (t *Tables) stageSets(table *nftables.Table, change network.TableChange) error {
	for i, set := range change.AddSets {
		if err := t.stageSet(table, set, uint32(i+1)); err != nil {
			return err
		}
	}
	for _, del := range change.Del {
		if err := t.stageElements(table, change.Table, del, t.deleteElements); err != nil {
			return err
		}
	}
	for _, add := range change.Add {
		if err := t.stageElements(table, change.Table, add, t.conn.SetAddElements); err != nil {
			return err
		}
	}
	return nil
}

// stageDeletions empties sets and chains first, because they may refer to each other.
func (t *Tables) stageDeletions(table *nftables.Table, change network.TableChange) {
	for _, name := range change.DelChains {
		t.conn.FlushChain(&nftables.Chain{Name: name, Table: table})
	}
	for _, name := range change.DelSets {
		t.conn.FlushSet(&nftables.Set{Name: name, Table: table})
		t.conn.DelSet(&nftables.Set{Name: name, Table: table})
	}
	for _, name := range change.DelChains {
		t.conn.DelChain(&nftables.Chain{Name: name, Table: table})
	}
}

// deleteElements deletes by key alone, so that a map's element goes whatever its value.
func (t *Tables) deleteElements(set *nftables.Set, elements []nftables.SetElement) error {
	for i := range elements {
		elements[i].Val, elements[i].VerdictData = nil, nil
	}
	return t.conn.SetDeleteElements(set, elements)
}

func (t *Tables) stageSet(table *nftables.Table, set network.Set, id uint32) error {
	keys, values, isMap := strings.Cut(set.Type, mapsTo)
	key, err := keyType(keys)
	if err != nil {
		return err
	}
	made := &nftables.Set{Table: table, Name: set.Name, ID: id, KeyType: key, IsMap: isMap, Concatenation: strings.Contains(set.Type, " . ")}
	if key == nftables.TypeMark || key == nftables.TypeIFName {
		made.KeyByteOrder = binaryutil.NativeEndian // for nft list
	}
	if set.Type == verdictMap {
		made.DataType = nftables.TypeVerdict
	} else if isMap {
		if made.DataType, err = keyType(values); err != nil {
			return err
		}
	}
	if set.Noted {
		made.Dynamic, made.Size = true, maxNoted
	}
	if set.Timeout > 0 {
		made.HasTimeout, made.Timeout, made.Size = true, set.Timeout, maxExpiring
	}
	return t.conn.AddSet(made, nil)
}

// maxNoted bounds the elements that rules add to a set. A node has far fewer ports.
const maxNoted = 65535

// maxExpiring bounds a set whose elements expire. The kernel sizes a new hash table by the bound's
// lower 16 bits, so this one starts small.
const maxExpiring = 1 << 16

// TakeNoted returns and removes what rules have added to a set. A table that does not exist has
// nothing.
func (t *Tables) TakeNoted(id network.TableID, name string) ([]string, error) {
	table := &nftables.Table{Name: id.Name, Family: families[id.Family]}
	set, err := t.conn.GetSetByName(table, name)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find the set %s of nftables table %s: %w", name, id, err)
	}
	elements, err := t.conn.GetSetElements(set)
	if err != nil {
		return nil, fmt.Errorf("read the set %s of nftables table %s: %w", name, id, err)
	}
	var found []string
	for some := range slices.Chunk(elements, elementsPerMessage) {
		var taken []nftables.SetElement
		for _, element := range some {
			found = append(found, decode(set.KeyType.Name, element.Key))
			taken = append(taken, nftables.SetElement{Key: element.Key})
		}
		if err := t.conn.SetDeleteElements(&nftables.Set{Table: table, Name: name}, taken); err != nil {
			return nil, err
		}
	}
	if len(found) == 0 {
		return nil, nil
	}
	return found, cluster.Wrap(t.conn.Flush(), "empty the set %s of nftables table %s", name, id)
}

// stageChain adds a chain without its rules.
func (t *Tables) stageChain(table *nftables.Table, wanted network.Chain) {
	chain := &nftables.Chain{Name: wanted.Name, Table: table}
	if wanted.Hook != "" {
		hook, policy := nftables.ChainHook(slices.Index(hooks, wanted.Hook)), policies[wanted.Policy]
		priority := nftables.ChainPriority(wanted.Priority)
		chain.Type, chain.Hooknum, chain.Priority, chain.Policy = nftables.ChainType(wanted.Type), &hook, &priority, &policy
	}
	t.conn.AddChain(chain)
}

func (t *Tables) stageRules(chain *nftables.Chain, family string, rules []network.Rule) error {
	for _, rule := range rules {
		exprs, err := Compile(family, rule.Text)
		if err != nil {
			return err
		}
		data := userdata.AppendString(nil, userdata.TypeComment, rule.Name)
		data = userdata.Append(data, textData, []byte(rule.Text))
		t.conn.AddRule(&nftables.Rule{Table: chain.Table, Chain: chain, Exprs: exprs, UserData: data})
	}
	return nil
}

func (t *Tables) stageElements(table *nftables.Table, wanted network.Table, change network.SetElements,
	send func(*nftables.Set, []nftables.SetElement) error) error {
	at := slices.IndexFunc(wanted.Sets, func(s network.Set) bool { return s.Name == change.Set })
	kind := wanted.Sets[at].Type
	for some := range slices.Chunk(change.Elements, elementsPerMessage) {
		var elements []nftables.SetElement
		for _, element := range some {
			encoded, err := encodeElement(kind, element)
			if err != nil {
				return err
			}
			elements = append(elements, encoded)
		}
		if err := send(&nftables.Set{Table: table, Name: change.Set, ID: uint32(at + 1)}, elements); err != nil {
			return err
		}
	}
	return nil
}

var policies = map[string]nftables.ChainPolicy{"accept": nftables.ChainPolicyAccept, "drop": nftables.ChainPolicyDrop}

// hooks are in the kernel's order, which is the same for all families (linux/netfilter.h,
// linux/netfilter_bridge.h).
var hooks = []string{"prerouting", "input", "forward", "output", "postrouting"}
