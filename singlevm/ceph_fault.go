package singlevm

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"strconv"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver/vm"
	"github.com/ciaocloud/ciao/cluster/node/launcher"
	"github.com/ciaocloud/ciao/internal/packages"
)

// All nodes reach Ceph from the machine's own network namespace. To tell their clients apart, each
// launcher has a supplementary group, which its children inherit.

// groupBase is just below the ids of QEMU's users, where distributions assign none.
const groupBase = 1_999_999_000

func (n Node) group() string { return strconv.Itoa(groupBase + n.Number) }

// InGroup returns a command that runs another one with the node's group.
func (n Node) InGroup(command []string) []string {
	return append([]string{packages.Find("setpriv"), "--groups", n.group()}, command...)
}

func (n Node) cephTable() *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyIPv4, Name: "ciao_partition_ceph_" + strconv.Itoa(n.Number)}
}

// partitionCeph drops all packets between the node and Ceph. It marks the node's connections as
// their packets leave, and drops marked packets as they arrive, so a sender gets no error.
func (n Node) partitionCeph() error {
	mark := uint32(groupBase + n.Number)
	groups := []uint32{mark}
	instances, err := os.ReadDir(launcher.InstancesDirectory(n.Directory()))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, instance := range instances { // QEMU replaces its groups with one of its own
		groups = append(groups, uint32(vm.UserOf(instance.Name())))
	}
	var c nftables.Conn
	table := c.AddTable(n.cephTable())
	c.FlushTable(table)
	chain := func(name string, hook *nftables.ChainHook) *nftables.Chain {
		return c.AddChain(&nftables.Chain{Table: table, Name: name, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: nftables.ChainPriorityMangle})
	}
	output, input := chain("output", nftables.ChainHookOutput), chain("input", nftables.ChainHookInput)
	value := binary.NativeEndian.AppendUint32(nil, mark)
	for _, group := range groups {
		c.AddRule(&nftables.Rule{Table: table, Chain: output, Exprs: []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: 16, Len: 4}, // ip daddr
			&expr.Cmp{Register: 1, Data: netip.MustParseAddr(cephAddress).AsSlice()},
			matchGroup(group),
			&expr.Immediate{Register: 1, Data: value},
			&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true},
		}})
	}
	c.AddRule(&nftables.Rule{Table: table, Chain: input, Exprs: []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		&expr.Cmp{Register: 1, Data: value},
		&expr.Counter{},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}})
	return cluster.Wrap(c.Flush(), "drop the packets between node %d and Ceph", n.Number)
}

// matchGroup is iptables' `-m owner --gid-owner GROUP --suppl-groups`. The match of nftables
// ignores supplementary groups.
func matchGroup(group uint32) expr.Any {
	const ownerGID, supplementaryGroups = 1 << 1, 1 << 3
	info := make(xt.Unknown, 24) // struct xt_owner_match_info, padded
	binary.NativeEndian.PutUint32(info[8:], group)
	binary.NativeEndian.PutUint32(info[12:], group)
	info[16] = ownerGID | supplementaryGroups
	return &expr.Match{Name: "owner", Rev: 1, Info: &info}
}

// joinCeph undoes partitionCeph.
func (n Node) joinCeph() error {
	if !n.Layout.Ceph().Created() {
		return nil
	}
	var c nftables.Conn
	c.DelTable(c.AddTable(n.cephTable())) // deleting a missing table would fail
	return cluster.Wrap(c.Flush(), "let node %d reach Ceph", n.Number)
}
