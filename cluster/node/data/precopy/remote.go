package precopy

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// remotePass is a pass of a Sender.
type remotePass struct {
	*pass
	sender  *Sender
	out     *encoder
	index   *index
	tracked bool // see tracksWrites
}

// remoteReplica is a directory of the receiver, as the index describes it.
type remoteReplica struct {
	*remotePass
	parent  *remoteReplica
	name    string
	at      address // of its record
	entered bool    // opEnter was sent; directories without changes are not sent
}

func (r *remoteReplica) find(name string) address {
	if name == "." {
		return r.at
	}
	return r.index.find(r.at, name, recordSize)
}

// begin starts an operation in this directory.
func (r *remoteReplica) begin(op int64, name string) {
	r.visit()
	r.out.named(op, name)
}

// visit makes this the receiver's current directory.
func (r *remoteReplica) visit() {
	if !r.entered {
		r.parent.begin(opEnter, r.name)
		r.entered = true
	}
}

func (r *remoteReplica) err() error { return cmp.Or(r.index.err, r.out.err) }

func (r *remoteReplica) has(name string, info *unix.Stat_t) bool {
	known := r.index.load(r.find(name))
	return known.trusted && known.version == versionOf(info)
}

func (r *remoteReplica) prune(source *os.File) error {
	r.index.store(r.at, record{form: formDirectory})
	return r.index.each(r.at, func(name string, _ address) error {
		_, err := statAt(fd(source), name)
		if errors.Is(err, fs.ErrNotExist) {
			return r.remove(name)
		}
		return err
	})
}

func (r *remoteReplica) remove(name string) error {
	if at := r.find(name); r.index.load(at).form != formAbsent {
		r.index.store(at, record{})
		r.begin(opRemove, name)
	}
	return r.err()
}

func (r *remoteReplica) enter(name string) (replica, bool, error) {
	child := &remoteReplica{remotePass: r.remotePass, parent: r, name: name, at: r.find(name)}
	made := r.index.load(child.at).form != formDirectory
	if made {
		r.index.empty(child.at)
		r.index.store(child.at, record{form: formDirectory})
		child.visit()
	}
	return child, made, r.err()
}

func (r *remoteReplica) finish(source *os.File, info *unix.Stat_t, trusted bool) error {
	r.index.store(r.at, record{form: formDirectory, trusted: trusted && r.tracked, version: versionOf(info)})
	r.visit()
	r.out.numbers(opDirectory)
	return r.sendMetadata(fd(source), info)
}

func (r *remoteReplica) close() {
	if r.entered {
		r.out.numbers(opLeave)
	}
}

func (r *remoteReplica) update(source int, name string, info *unix.Stat_t) error {
	changing := r.postpone(info)
	if changing && !isLarge(info) {
		return nil
	}
	if err := cmp.Or(r.err(), r.options.Room(0)); err != nil {
		return err
	}
	r.result.Copied += fileWork
	file := outgoing{source: source, name: name, listed: info, trustable: r.mode == Early && r.tracked && !changing, as: name, at: r.find(name)}
	if info.Nlink == 1 {
		return r.sendFile(file)
	}
	// The receiver keeps a file with several names beside the target, and links each name to it.
	entry := file.at
	file.at = r.index.find(r.sender.shared, fmt.Sprintf("%x.%x", info.Dev, info.Ino), recordSize)
	file.as, file.flags = strconv.FormatInt(int64(file.at), 16), flagShared
	if sent := r.index.load(file.at); sent.version != versionOf(info) || !sent.trusted && sent.pass != r.sender.passes {
		if err := r.sendFile(file); err != nil {
			return err
		}
	}
	link := r.index.load(file.at)
	link.form = formOther
	r.index.store(entry, link)
	r.begin(opLink, name)
	r.out.string(file.as)
	return r.err()
}

// outgoing is a file that is about to be sent.
type outgoing struct {
	source    int // its directory
	name      string
	listed    *unix.Stat_t
	trustable bool // any later write will change its ctime

	as    string // its name on the receiver
	flags int64
	at    address // of its record
}

func (r *remoteReplica) sendFile(file outgoing) error {
	from, err := r.open(file.source, file.name, file.listed)
	if err != nil {
		return err
	}
	defer from.close()
	linkTarget, err := r.linkTarget(from)
	if err == nil && file.trustable {
		err = from.writeBack()
	}
	if err != nil {
		return err
	}
	sent, sums := record{form: formOther, pass: r.sender.passes, version: versionOf(file.listed)}, address(0)
	switch {
	case !isLarge(&from.info):
	case r.index.load(file.at).form == formPatchable:
		sent.form, sums = formPatchable, file.at
		file.flags |= flagPatch
	case r.mode == Early: // only a later pass needs the sums
		sent.form, sums = formPatchable, file.at
		r.index.empty(sums)
	}
	r.begin(opFile, file.as)
	r.out.numbers(file.flags, int64(kind(&from.info)))
	r.out.string(linkTarget)
	if from.content != nil {
		if err := r.sender.blocks.send(r.pass, from.content, from.info.Size, sums); err != nil {
			return err
		}
	}
	r.out.numbers(opClose, from.info.Size)
	if err := r.sendMetadata(from.fd, &from.info); err != nil {
		return err
	}
	unchanged, err := r.verify(from, file.listed)
	sent.trusted = unchanged && file.trustable
	r.index.store(file.at, sent)
	return err
}

func (r *remoteReplica) sendMetadata(file int, info *unix.Stat_t) error {
	m, err := r.buffer.read(file, info)
	if err != nil {
		return err
	}
	return r.out.metadata(m)
}
