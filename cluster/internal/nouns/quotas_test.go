package nouns

import "testing"

func TestQuotaLimit(t *testing.T) {
	for text, want := range map[string]string{"4GiB": "4096", "1.5G": "1536", "1GB": "954", "512": "512", "0": "0", "unlimited": "unlimited", "-1": "", "4 apples": ""} {
		if got, err := QuotaLimit("memory_mib", text); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%s gives %q, %v", text, got, err)
		}
	}
	if got, err := QuotaLimit("instances", "4GiB"); got != "4GiB" || err != nil {
		t.Errorf("a count becomes %q, %v", got, err)
	}
}
