package state

import (
	"strings"
	"testing"
)

func TestNoAdviceForAVMThatIsDeleted(t *testing.T) {
	for name, tt := range map[string]struct {
		record  Record
		advised bool
	}{
		"an instance":           {Record{Complete: true}, true},
		"a creation":            {Record{}, false},
		"a kept creation":       {Record{Failure: "it failed"}, true},
		"a throw-away VM":       {Record{Complete: true, Throwaway: &Throwaway{Owner: "id"}}, false},
		"a kept throw-away VM ": {Record{Complete: true, Throwaway: &Throwaway{}}, true},
	} {
		for note := range remedies {
			if got := tt.record.WithRemedy(note); strings.Contains(got, "`ccloudvm ") != tt.advised {
				t.Errorf("%s: %s", name, got)
			}
		}
	}
}
