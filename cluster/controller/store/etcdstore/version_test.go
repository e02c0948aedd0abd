package etcdstore

import "testing"

func TestOldEtcdIsRefused(t *testing.T) {
	for version, want := range map[string]string{
		"3.3.27": "3.4.25", "3.4.23": "3.4.25", "3.4.25": "", "3.4.37": "", "3.5.0": "3.5.8", "3.5.7": "3.5.8", "3.5.8": "", "3.5.16+dfsg": "", "3.6.0": "", "4.0.0": "", "": "",
	} {
		if got := neededVersion(version); got != want {
			t.Errorf("neededVersion(%q) = %q, want %q", version, got, want)
		}
	}
}
