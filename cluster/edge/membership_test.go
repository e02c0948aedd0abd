package edge

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/edge/edgeapi"
	"github.com/ciaocloud/ciao/cluster/edge/peer"
)

func TestJoinWritesNothingAndKeepsAnID(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		contact := w.edge(0)[0]
		token := must(contact.Token(t.Context(), time.Hour))
		_, err := contact.Token(t.Context(), time.Second)
		wantError(t, err, cluster.ErrInvalid, "a minute")
		joinFrom := func(dir string, own int, token string) (*Membership, error) {
			return join(t.Context(), peer.Dialer{Dial: w.network.Dialer(address(own))}, dir, address(own), contact.address, token)
		}
		dir := filepath.Join(t.TempDir(), "edge")
		_, err = joinFrom(dir, 1, token)
		wantError(t, err, cluster.ErrInvalid, "192.0.2.1 is this machine's own address")
		_, err = joinFrom(dir, 2, "")
		wantError(t, err, cluster.ErrInvalid, "`ciao edge token`")
		joined := must(joinFrom(dir, 2, token))
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the directory before Save: %v", err)
		}

		equal(t, "Save", joined.Save(dir), nil)
		saved := must(os.Stat(MembershipFile(dir)))
		equal(t, "mode", saved.Mode(), 0o600)
		equal(t, "Save again", joined.Save(dir), nil)
		equal(t, "the file is unchanged", os.SameFile(saved, must(os.Stat(MembershipFile(dir)))), true)
		equal(t, "id after joining again", must(joinFrom(dir, 3, token)).ID(), joined.ID())
		equal(t, "id after creating again", must(Create(dir)).ID(), joined.ID())
		other := must(Create(t.TempDir()))
		wantError(t, other.Save(dir), cluster.ErrConflict, "another member")
		_, err = joinFrom(dir, 2, other.Token(0))
		wantError(t, err, cluster.ErrConflict, "another edge")
	})
}

// Version 1 must open in every later release.
const recordsOfVersion1 = `{"version":1,"content":{"leaving":true,"containers":[
	{"name":"db-kept-00000001","placement":"0190a6f2-7c3e-7b1a-8000-000000000001","container":"db",
	 "host":{"id":"00112233445566778899aabbccddeeff","address":"192.0.2.2"},"image":"postgres","created":"2026-01-02T03:04:05Z",
	 "publishes":true,"stopping":true,"discard_data":true,"released":"2026-01-02T03:04:05Z","stop_refused":true,"host_left":true},
	{"name":"web","placement":"0190a6f2-7c3e-7b1a-8000-000000000002","container":"web",
	 "host":{"id":"00112233445566778899aabbccddeeff","address":"192.0.2.2"},"image":"nginx","created":"2026-01-02T03:04:05Z","tentative":true}]}}`

func directoryWith(t *testing.T, name, content string) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func openRecords(t *testing.T, content string) (*ledger, error) {
	dir := t.TempDir()
	if content != "absent" {
		dir = directoryWith(t, recordsFile, content)
	}
	return openLedger(dir, func(records) error { return nil }, slog.New(slog.DiscardHandler))
}

func TestRecordsOfVersion1(t *testing.T) {
	got := must(openRecords(t, recordsOfVersion1)).read()
	when, host := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), peer.Ref{ID: "00112233445566778899aabbccddeeff", Address: address(2)}
	want := []record{{
		Name: "db-kept-00000001", Placement: "0190a6f2-7c3e-7b1a-8000-000000000001", Container: "db", Host: host, Image: "postgres", Created: when,
		Publishes: true, Stopping: true, DiscardData: true, Released: when, StopRefused: true, HostLeft: true,
	}, {
		Name: "web", Placement: "0190a6f2-7c3e-7b1a-8000-000000000002", Container: "web", Host: host, Image: "nginx", Created: when,
		Stopping: true, // its run was not finished
	}}
	if !got.Leaving || !slices.Equal(got.Containers, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}

// A member's id and its edge's tokens must not change with a release.
func TestMembershipOfVersion1(t *testing.T) {
	key := must(ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{1}, 32)))
	template := &x509.Certificate{IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour)}
	der := must(x509.MarshalPKCS8PrivateKey(key))
	authority := slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	m := must(Load(directoryWith(t, membershipFile, fmt.Sprintf(
		`{"version":1,"content":{"identity":{"authority":%q,"key":%q},"contacts":["192.0.2.1"]}}`, authority, base64.StdEncoding.EncodeToString(der)))))
	equal(t, "id", m.ID(), "f857ae4ed6e34e33761aea25caaee3fe")
	equal(t, "secret", m.Identity.Token(time.Unix(1<<31, 0)).Secret, "AAAAAIAAAADnMpCQi1ELrFvEA1V7P2Je")

	dir := directoryWith(t, addressesFile, `{"version":1,"content":{"members":["192.0.2.3"],"askers":{"id":"192.0.2.2"}}}`)
	equal(t, "addresses", fmt.Sprint(m.Contacts, must(readFile[addresses](dir, addressesFile))), "[192.0.2.1] {[192.0.2.3] map[id:192.0.2.2]}")
}

func TestDamagedRecordsAreNeverEmpty(t *testing.T) {
	for _, content := range []string{
		"absent", "", "\x00\x00", "null", "{}", `{"version":1}`, `{"version":1,"content":null}`, `{"version":1,"content":[]}`,
		recordsOfVersion1[:200], strings.Replace(recordsOfVersion1, `"host"`, `"hosu"`, 1),
		strings.Replace(recordsOfVersion1, `"containers"`, `"containerr"`, 1),
	} {
		if _, err := openRecords(t, content); err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "is damaged") {
			t.Errorf("%.40q: %v", content, err)
		}
	}
	_, err := openRecords(t, `{"version":2,"content":[]}`)
	wantError(t, err, nil, "upgrade ciao")
}

func TestLostMembershipIsNotReplaced(t *testing.T) {
	_, err := Create(directoryWith(t, recordsFile, recordsOfVersion1))
	wantError(t, err, nil, membershipFile+" is damaged")
}

func TestDamagedAddressesAreReportedAndLearnedAgain(t *testing.T) {
	dir := directoryWith(t, addressesFile, "{")
	var log strings.Builder
	book := openAddressBook(dir, func(addresses) error { return nil }, slog.New(slog.NewTextHandler(&log, nil)))
	equal(t, "logged", strings.Contains(log.String(), addressesFile), true)

	// Many new addresses displace only one of the old.
	var met []netip.Addr
	for n := range 3 * maxRemembered {
		met = append(met, address(n))
	}
	book.remember(met, true)
	stored := book.read().Members
	equal(t, "stored", len(stored), maxRemembered)
	equal(t, "new", len(slices.DeleteFunc(stored, func(a netip.Addr) bool { return a.Less(address(maxRemembered)) })), 1)
}

func TestRecordsAreBounded(t *testing.T) {
	m := &member{logger: slog.New(slog.DiscardHandler), ledger: &ledger{}}
	rs := &m.ledger.current
	rs.Containers = []record{{Name: "oldest", Released: time.Now()}}
	for n := range edgeapi.MaxRequested {
		rs.Containers = append(rs.Containers, record{Name: fmt.Sprint("c", n)}, record{Released: time.Now()})
	}
	rs.Containers = append(rs.Containers, record{Name: "expired", Released: time.Now().Add(-releasedFor)})
	m.expireReleased(rs)
	equal(t, "named", len(rs.where(record.named)), edgeapi.MaxRequested)
	equal(t, "oldest and expired", len(rs.where(func(r record) bool { return !r.named() && r.Name != "" })), 0)
	wantError(t, (&run{member: m, containers: []edgeapi.Container{{Name: "more"}}}).reserveNames(), cluster.ErrOverQuota, "1024")
}
