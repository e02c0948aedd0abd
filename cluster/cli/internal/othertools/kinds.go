package othertools

import (
	"slices"
	"strings"

	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

// ownKinds are ciao's nouns.
const ownKinds = "api-key backup certificate channel cnci controller deleted-backup deletion domain event external-ip grant image instance job " +
	"login move node pool project quota repository restore route secret security-group service snapshot source ssh-key tenant token user " +
	"volume workload"

// otherKinds are the words of other tools for them.
var otherKinds = map[string]string{
	"instance":       "pod po container vm machine server alloc process processes",
	"service":        "deployment deploy svc statefulset sts",
	"job":            "cronjob cj",
	"workload":       "template flavor",
	"volume":         "disk pvc pv persistentvolumeclaim persistentvolume",
	"route":          "ingress ingresses ing",
	"security-group": "networkpolicy networkpolicies netpol",
	"node":           "no host",
	"tenant":         "namespace ns",
	"ssh-key":        "key keypair",
	"external-ip":    "ip floating-ip",
	"event":          "ev",
	"quota":          "resourcequota",
}

// Kind returns ciao's noun for a kind of resource, in the singular, or "" if word is none.
func Kind(word string) string {
	word = strings.ToLower(word)
	singular := nouns.Singular(word)
	if slices.Contains(strings.Fields(ownKinds), singular) {
		return singular
	}
	for kind, words := range otherKinds {
		if words := strings.Fields(words); slices.Contains(words, word) || slices.Contains(words, singular) {
			return kind
		}
	}
	return ""
}

// SplitKind splits kubectl's KIND/NAME. For any other word, kind is empty and name is the word.
func SplitKind(word string) (kind, name string) {
	prefix, name, _ := strings.Cut(word, "/")
	if kind = Kind(prefix); kind == "" || name == "" {
		return "", word
	}
	return kind, name
}
