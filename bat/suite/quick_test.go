package suite

import "testing"

func TestEverySuiteHasQuickTests(t *testing.T) {
	for _, suite := range All() {
		marked := 0
		for _, test := range suite.Tests {
			if test.Quick {
				marked++
			}
		}
		if marked == 0 || marked != len(quick[suite.Name]) {
			t.Errorf("suite %s has %d of the quick tests %q", suite.Name, marked, quick[suite.Name])
		}
	}
}
