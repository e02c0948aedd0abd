package drilltest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

const shards = 3

// scenario describes a round by the names of a fault, an operation and the victim's role. The role
// of a link is those of its ends, as in leader-gateway.
type scenario struct{ fault, operation, role string }

func (s scenario) String() string { return s.fault + "/" + s.operation + "/" + s.role }

// plan returns the rounds of each shard. Every shard has every fault once, each time with another
// operation and, if it has several, another role.
func plan(seed uint64) (all [shards][]scenario) {
	random := rand.New(rand.NewPCG(seed, 0))
	operationNames := shuffled(random, slices.Sorted(maps.Keys(operations)))
	for i, name := range shuffled(random, slices.Sorted(maps.Keys(faults))) {
		roles := shuffled(random, faults[name].roles)
		for shard, offset := range [shards]int{0, 1, 3} { // these give seven different triples
			all[shard] = append(all[shard], scenario{name, operationNames[(i+offset)%len(operationNames)], roles[shard%len(roles)]})
		}
	}
	for shard := range all {
		all[shard] = shuffled(random, all[shard])
	}
	return all
}

func shuffled[T any](random *rand.Rand, list []T) []T {
	list = slices.Clone(list)
	random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

// parseScenarios reads a list of FAULT/OPERATION/ROLE, separated by commas or spaces.
func parseScenarios(text string) (list []scenario, err error) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		parts := strings.Split(word, "/")
		if len(parts) != 3 {
			return nil, fmt.Errorf("%q is not a round: write FAULT/OPERATION/ROLE", word)
		}
		s := scenario{parts[0], parts[1], parts[2]}
		f, known := faults[s.fault]
		switch {
		case !known:
			return nil, fmt.Errorf("%q is not a fault: use one of %s", s.fault, slices.Sorted(maps.Keys(faults)))
		case operations[s.operation] == nil:
			return nil, fmt.Errorf("%q is not an operation: use one of %s", s.operation, slices.Sorted(maps.Keys(operations)))
		case !slices.Contains(f.roles, s.role):
			return nil, fmt.Errorf("%q is not a role for %s: use one of %s", s.role, s.fault, f.roles)
		}
		list = append(list, s)
	}
	return list, nil
}

func TestEveryFaultMeetsThreeOperations(t *testing.T) {
	for seed := range uint64(50) {
		met, uses := map[string]map[string]bool{}, map[string]int{}
		for name := range faults {
			met[name] = map[string]bool{}
		}
		for _, shard := range plan(seed) {
			for _, s := range shard {
				met[s.fault][s.operation] = true
				uses[s.operation]++
			}
		}
		for name, partners := range met {
			if len(partners) < 3 {
				t.Errorf("seed %d: %s meets only %v", seed, name, partners)
			}
		}
		for name := range operations {
			if uses[name] < 6 {
				t.Errorf("seed %d: %s meets only %d faults", seed, name, uses[name])
			}
		}
	}
}
