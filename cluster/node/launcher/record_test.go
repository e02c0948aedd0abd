package launcher

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
)

// TestRecordOfTheFirstRelease: nothing is lost when this version takes over a node's instances.
func TestRecordOfTheFirstRelease(t *testing.T) {
	const id = "195705f4-0616-8afb-b5af-6716189bb8f6"
	directory := t.TempDir()
	if err := os.CopyFS(directory, os.DirFS("testdata/released")); err != nil {
		t.Fatal(err)
	}
	was, err := os.ReadFile(filepath.Join(directory, id, recordFile))
	if err != nil {
		t.Fatal(err)
	}
	r := records{directory}
	all, err := r.load()
	if err != nil || len(all) != 1 || all[0].Settled != cluster.Active {
		t.Fatalf("%+v, %v", all, err)
	}
	if err := r.save(&all[0], false); err != nil {
		t.Fatal(err)
	}
	is, err := os.ReadFile(filepath.Join(directory, id, recordFile))
	var compact bytes.Buffer
	if err := json.Compact(&compact, was); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(compact.String()+"\n", string(is)); err != nil || diff != "" {
		t.Errorf("%v (-read +written):\n%s", err, diff)
	}
}
