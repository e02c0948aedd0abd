package config

import (
	"testing"

	"github.com/ciaocloud/ciao/cluster"
)

func TestCPUModel(t *testing.T) {
	for model, valid := range map[string]bool{
		"": true, "host": true, "x86-64-v2-AES": true, "X86-64-V3": true, "Opteron_G3": true, "EPYC-Rome-v2": true,
		"x86_64-v3": false, "x86-64-v5": false, "host,+avx": false, "host -S": false, "-S": false, "host\n": false,
	} {
		var problems cluster.Problems
		Launcher{CPUModel: model}.validateCPUModel(&problems)
		if err := problems.Err(); (err == nil) != valid {
			t.Errorf("%q: %v", model, err)
		}
	}
}
