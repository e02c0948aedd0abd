package etcdembed

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

// etcd cannot start without changing its files and calling its peers. So this file reads them
// directly: the database, and then the entries of the log that were not moved there yet.

// memberFiles are the opened files of a stopped member.
type memberFiles struct {
	id        uint64
	database  *bbolt.Tx
	entries   []*raftpb.Entry // those that the database lacks
	committed uint64          // the last index that the member knew to be committed
}

// readFiles opens a member's files read-only, and calls use.
func readFiles(files string, use func(*memberFiles) error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the database is mapped, and may be cut off
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("its files are damaged: %v", p)
		}
	}()
	f := &memberFiles{}
	start, err := f.readLog(datadir.ToWALDir(files))
	if err != nil {
		return fmt.Errorf("its log: %w", err)
	}
	behind := errors.New("its database is older than its log")
	read := func(name string) error {
		database, err := bbolt.Open(name, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
		if err != nil {
			return fmt.Errorf("its database: %w", err)
		}
		defer database.Close()
		return database.View(func(tx *bbolt.Tx) error {
			f.database = tx
			var applied uint64
			if value := f.meta(schema.MetaConsistentIndexKeyName); value != nil {
				applied = binary.BigEndian.Uint64(value)
			}
			if applied < start {
				return behind
			}
			f.entries = slices.DeleteFunc(f.entries, func(e *raftpb.Entry) bool { return e.GetIndex() <= applied })
			return use(f)
		})
	}
	if err := read(datadir.ToBackendFileName(files)); !errors.Is(err, behind) {
		return err
	}
	// The member stopped after it had received a snapshot, and before that replaced its database.
	received, err := snap.New(zap.NewNop(), datadir.ToSnapDir(files)).DBFilePath(start)
	if err != nil {
		return behind
	}
	return read(received)
}

// readLog reads the entries after the last snapshot, and returns that snapshot's index.
func (f *memberFiles) readLog(dir string) (start uint64, err error) {
	snapshots, err := wal.ValidSnapshotEntries(zap.NewNop(), dir)
	if err != nil {
		return 0, err
	} else if len(snapshots) == 0 {
		return 0, wal.ErrSnapshotNotFound
	}
	last := snapshots[len(snapshots)-1]
	log, err := wal.OpenForRead(zap.NewNop(), dir, last)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	encoded, state, entries, err := log.ReadAll()
	if err != nil {
		return 0, err
	}
	var metadata pb.Metadata
	err = proto.Unmarshal(encoded, &metadata)
	f.id, f.entries, f.committed = metadata.GetNodeID(), entries, state.GetCommit()
	return last.GetIndex(), err
}

func (f *memberFiles) meta(key []byte) []byte {
	if bucket := f.database.Bucket(schema.Meta.Name()); bucket != nil {
		return bucket.Get(key)
	}
	return nil
}

func (f *memberFiles) each(name backend.Bucket, use func(key, value []byte) error) error {
	if bucket := f.database.Bucket(name.Name()); bucket != nil {
		return bucket.ForEach(use)
	}
	return nil
}

// soleMember reports whether a stopped member is certain to be the only one.
func soleMember(files string) (alone bool, err error) {
	err = readFiles(files, func(f *memberFiles) error {
		members := map[string]bool{}
		err := f.each(schema.Members, func(id, _ []byte) error {
			members[string(id)] = true
			return nil
		})
		for _, e := range f.entries {
			if e.GetType() != raftpb.EntryConfChange {
				continue
			}
			var change raftpb.ConfChange
			err = errors.Join(err, proto.Unmarshal(e.Data, &change))
			switch id := types.ID(change.GetNodeId()).String(); change.GetType() {
			case raftpb.ConfChangeAddNode, raftpb.ConfChangeAddLearnerNode:
				members[id] = true
			case raftpb.ConfChangeRemoveNode:
				if e.GetIndex() <= f.committed {
					delete(members, id)
				}
			}
		}
		alone = len(members) == 1 && members[types.ID(f.id).String()]
		return err
	})
	return alone, err
}

// keySpace is etcd's keys at one revision.
type keySpace struct {
	revision int64
	values   map[string]*mvccpb.KeyValue
	full     map[uint64]bool // the members that have raised the alarm for the quota
}

// keys returns the keys after the last entry of the log.
func (f *memberFiles) keys() (*keySpace, error) {
	k := &keySpace{revision: 1, values: map[string]*mvccpb.KeyValue{}, full: map[uint64]bool{}}
	if compacted := f.meta(schema.ScheduledCompactKeyName); compacted != nil {
		k.revision = max(k.revision, mvcc.BytesToRev(compacted).Main)
	}
	err := f.each(schema.Key, func(revision, value []byte) error { // in order of revisions
		kv := &mvccpb.KeyValue{}
		err := proto.Unmarshal(value, kv)
		k.revision = max(k.revision, mvcc.BytesToRev(revision).Main)
		k.values[string(kv.Key)] = kv
		if mvcc.IsTombstone(revision) {
			delete(k.values, string(kv.Key))
		}
		return err
	})
	err = errors.Join(err, f.each(schema.Alarm, func(key, _ []byte) error {
		var alarm pb.AlarmMember
		err := proto.Unmarshal(key, &alarm)
		k.alarm(&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: alarm.MemberID, Alarm: alarm.Alarm})
		return err
	}))
	if err != nil {
		return nil, err
	}
	for _, e := range f.entries {
		if e.GetType() != raftpb.EntryNormal {
			continue
		}
		var request pb.InternalRaftRequest
		if err := proto.Unmarshal(e.Data, &request); err != nil {
			return nil, fmt.Errorf("entry %d of its log: %w", e.GetIndex(), err)
		}
		k.apply(&request)
	}
	return k, nil
}

// apply replays a request as etcd would. It supports only the requests that this package makes.
func (k *keySpace) apply(r *pb.InternalRaftRequest) {
	switch {
	case r.Alarm != nil:
		k.alarm(r.Alarm)
	case r.Put != nil:
		k.txn(&pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: r.Put}}}})
	case r.Txn != nil:
		k.txn(r.Txn)
	}
}

func (k *keySpace) alarm(r *pb.AlarmRequest) {
	switch {
	case r.Alarm != pb.AlarmType_NOSPACE:
	case r.Action == pb.AlarmRequest_ACTIVATE:
		k.full[r.MemberID] = true
	case r.Action == pb.AlarmRequest_DEACTIVATE:
		delete(k.full, r.MemberID)
	}
}

// txn applies a transaction of etcdstore.Backend.Commit.
func (k *keySpace) txn(r *pb.TxnRequest) {
	if len(k.full) > 0 && slices.ContainsFunc(r.Success, func(op *pb.RequestOp) bool { return op.GetRequestPut() != nil }) {
		return
	}
	for _, c := range r.Compare {
		if k.values[string(c.Key)].GetModRevision() != c.GetModRevision() {
			return
		}
	}
	next := k.revision + 1
	for _, op := range r.Success {
		if put := op.GetRequestPut(); put != nil {
			k.values[string(put.Key)] = &mvccpb.KeyValue{Value: put.Value, ModRevision: next}
			k.revision = next
		} else if key := string(op.GetRequestDeleteRange().GetKey()); k.values[key] != nil {
			delete(k.values, key)
			k.revision = next
		}
	}
}
