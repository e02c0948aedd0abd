package edge

import (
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
		equal(t, "mode", must(os.Stat(filepath.Join(dir, membershipFile))).Mode(), 0o600)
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
	 "stopping":true,"discard_data":true,"released":"2026-01-02T03:04:05Z","stop_refused":true,"host_left":true},
	{"name":"web","placement":"0190a6f2-7c3e-7b1a-8000-000000000002","container":"web",
	 "host":{"id":"00112233445566778899aabbccddeeff","address":"192.0.2.2"},"image":"nginx","created":"2026-01-02T03:04:05Z","tentative":true}]}}`

func openRecords(t *testing.T, content string) (*ledger, error) {
	dir := t.TempDir()
	if content != "absent" {
		if err := os.WriteFile(filepath.Join(dir, recordsFile), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return openLedger(dir, func(records) error { return nil }, slog.New(slog.DiscardHandler))
}

func TestRecordsOfVersion1(t *testing.T) {
	got := must(openRecords(t, recordsOfVersion1)).read()
	when, host := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), peer.Ref{ID: "00112233445566778899aabbccddeeff", Address: address(2)}
	want := []record{
		{"db-kept-00000001", "0190a6f2-7c3e-7b1a-8000-000000000001", "db", host, "postgres", when, false, true, true, when, true, true},
		{"web", "0190a6f2-7c3e-7b1a-8000-000000000002", "web", host, "nginx", when, false, true, true, time.Time{}, false, false},
	}
	if !got.Leaving || !slices.Equal(got.Containers, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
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

func TestDamagedAddressesAreReportedAndLearntAgain(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, addressesFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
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
