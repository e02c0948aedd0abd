package notify

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/status/survey"
)

// span is an entry that is in the status from one second until before another. It is written as
// "SEVERITY KIND NAME CAUSE [PROJECT]"; the name a+b stands for two resources.
type span struct {
	from, until int
	entry       string
}

func (s span) parse() survey.Entry {
	words := append(strings.Fields(s.entry), "")
	names := strings.Split(words[2], "+")
	return survey.Entry{Kind: words[1], ID: names[0], Name: names[0], Similar: len(names) - 1, Members: names, Project: words[4],
		Concern: &cluster.Concern{Severity: cluster.Severity(words[0]), Cause: cluster.Cause(words[3])}}
}

// rehearsal plays samples to a channel that receives every message at once.
type rehearsal struct {
	cluster.Channel
	*observer
	second int
}

func (r *rehearsal) step(entries []survey.Entry) changes {
	now := time.Unix(1e9+int64(r.second), 0)
	if r.second += int(period / time.Second); r.observer == nil {
		r.observer = newObserver(now)
	}
	slices.SortStableFunc(entries, func(a, b survey.Entry) int { return b.Rank() - a.Rank() })
	r.observe(entries, now)
	told, news := plan(r.Channel, r.observer)
	if r.Told = told; !news.empty() {
		r.Delivered, r.Debt = now, now.Add(debtOf(r.Channel, now)+messageCost)
	}
	return news
}

// play returns the messages of three hours as "SECOND +appeared -resolved ~improved".
func play(c cluster.Channel, spans []span) (messages []string) {
	for r := (rehearsal{Channel: c}); r.second < 3*3600; {
		var entries []survey.Entry
		for _, s := range spans {
			if s.from <= r.second && r.second < s.until {
				entries = append(entries, s.parse())
			}
		}
		line, news := fmt.Sprint(r.second), r.step(entries)
		for _, t := range news.appeared {
			line += " +" + t.Name
		}
		for _, e := range news.resolved {
			line += " -" + e.Name
		}
		for _, t := range news.improved {
			line += " ~" + t.Name
		}
		if !news.empty() {
			messages = append(messages, line)
		}
	}
	return messages
}

func every(seconds, lasting, until int, entry string) (spans []span) {
	for from := 0; from < until; from += seconds {
		spans = append(spans, span{from, from + lasting, entry})
	}
	return spans
}

func TestMessages(t *testing.T) {
	const ever = 1 << 30
	consequences := []span{
		{5, 10, "error service web unreachable"}, {10, 45, "error service web missing"},
		{10, 15, "error subnet net no-gateway"}, {15, 1010, "warning subnet net stand-in"},
		{40, 1000, "error service db missing shop"}, {1000, 1030, "error service db check shop"},
		{60, 1040, "error service app check shop"},
		{45, 1005, "error service big no-node"},
	}
	deadNode := append([]span{
		{10, 1000, "error node n1 missing"}, {30, 1010, "error controller c1 " + string(cluster.CauseControllerDown)},
		{50, 1000, "warning ingress ingress impaired"}, {1010, 1100, "warning service web one-node"},
	}, consequences...)
	for name, c := range map[string]struct {
		spans      []span
		errorsOnly bool
		want       []string
	}{
		"an error":                    {spans: []span{{0, 300, "error service a exit"}}, want: []string{"15 +a", "355 -a"}},
		"a warning":                   {spans: []span{{0, 300, "warning quota q full"}}, want: []string{"55 +q", "355 -q"}},
		"only errors":                 {spans: []span{{0, 300, "warning job a blocked"}, {300, 400, "error job a failed"}}, errorsOnly: true, want: []string{"315 +a", "455 -a"}},
		"passing entries":             {spans: append(every(60, 10, 1800, "error service a check"), every(150, 40, 1800, "warning quota q full")...)},
		"another cause":               {spans: []span{{0, 100, "error service a exit"}, {100, 300, "error service a crash-loop"}}, want: []string{"15 +a", "355 -a"}},
		"a crash loop with gaps":      {spans: every(20, 10, 600, "error service a exit"), want: []string{"45 +a", "645 -a"}},
		"worse, better, then worse":   {spans: []span{{0, ever, "warning service a rolled-back"}, {100, 200, "error service a exit"}, {5000, ever, "error service a exit"}}, want: []string{"55 +a", "115 +a", "375 ~a", "5015 +a"}},
		"flapping for two hours":      {spans: every(300, 60, 7200, "error service a check"), want: []string{"15 +a", "115 -a", "315 +a", "595 -a", "625 +a", "7915 -a"}},
		"errors that come together":   {spans: []span{{0, ever, "error service a exit"}, {10, ever, "error service b exit"}, {20, ever, "error service c exit"}}, want: []string{"15 +a +b", "45 +c"}},
		"another representative":      {spans: []span{{0, 100, "error instance a+b exit"}, {100, 300, "error instance b exit"}}, want: []string{"15 +a", "355 -b"}},
		"one more of a kind":          {spans: []span{{0, 100, "error route a ca"}, {100, ever, "error route a+b ca"}}, want: []string{"15 +a", "120 +a"}},
		"an impaired node dies":       {spans: []span{{0, 500, "error node n1 impaired"}, {500, ever, "error node n1 missing"}}, want: []string{"15 +n1", "515 +n1"}},
		"a node returns with a fault": {spans: []span{{0, 100, "error node n1 missing"}, {130, 200, "error node n1 tunnel"}}, want: []string{"15 +n1", "150 +n1", "255 -n1"}},

		"a dead node":              {spans: deadNode, want: []string{"20 +n1 +web +net", "1100 -n1 -web -net"}},
		"a dead node, to a tenant": {spans: consequences, want: []string{"20 +web +net", "1095 -web -net"}},
		"an entry is merged into another": {
			spans: []span{{0, 100, "error route a ca"}, {0, 100, "error route b budget"}, {100, 900, "error route a+b ca"}},
			want:  []string{"15 +a +b", "120 +a", "900 -b", "955 -a"},
		},
		"an unrelated entry follows a group": {
			spans: []span{{0, 100, "error route a+b requests"}, {100, ever, "error route c requests"}},
			want:  []string{"15 +a", "115 +c", "155 -a"},
		},
		"errors during an outage": {
			spans: append([]span{{70, ever, "error service other exit"}, {600, ever, "error service web exit"}, {700, ever, "error service new no-node"}}, deadNode...),
			want:  []string{"20 +n1 +web +net", "85 +other", "615 +web", "715 +new", "1095 -n1 -net"},
		},
		"a warning during an outage": {
			spans: []span{{0, ever, "error node n1 missing"}, {20, ever, "warning repository r overdue"}},
			want:  []string{"15 +n1", "195 +r"},
		},
		"a consequence outlasts its outage": {
			spans: []span{{0, 500, "error node n1 missing"}, {40, ever, "error service a no-node"}},
			want:  []string{"15 +n1", "555 +a -n1"},
		},
		"a site fails just after an outage": {
			spans: []span{{0, 500, "error node n1 missing"}, {520, ever, "error route a requests"}},
			want:  []string{"15 +n1", "535 +a", "565 -n1"},
		},
		"a site fails after a node has flapped": {
			spans: []span{{0, 100, "error node n1 engine"}, {500, 560, "error node n1 engine"}, {580, ever, "error route a requests"}},
			want:  []string{"15 +n1", "155 -n1", "515 +n1", "615 +a", "795 -n1"},
		},
		"a dead engine": {
			spans: []span{{0, 900, "error node n1 engine"}, {30, 900, "error service db engine"}, {400, 900, "error service late engine"}},
			want:  []string{"15 +n1", "955 -n1"},
		},
		"replicas stay on one node": {
			spans: []span{{0, 500, "error node n1 missing"}, {505, ever, "warning service web one-node"}},
			want:  []string{"15 +n1", "675 +web -n1"},
		},
		"a second dead node": {
			spans: []span{{0, ever, "error node n1 missing"}, {60, 500, "error node n2 missing"}, {100, 500, "error service a missing"}},
			want:  []string{"15 +n1", "75 +n2", "555 -n2"},
		},
		"a second outage, to a tenant": {
			spans: []span{{0, ever, "error service db missing"}, {1000, 1040, "error service web missing"}},
			want:  []string{"15 +db", "1015 +web", "1095 -web"},
		},
	} {
		if diff := cmp.Diff(c.want, play(cluster.Channel{ErrorsOnly: c.errorsOnly}, c.spans)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// Whatever happens, the rate is bounded, no message is false, and a channel ends up with the truth.
func TestRandomHistories(t *testing.T) {
	causes := []cluster.Cause{cluster.CauseMissing, cluster.CauseExit, cluster.CauseNoNode, cluster.CauseCheck}
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		var r rehearsal
		status, believed, sent := map[string]survey.Entry{}, map[string]bool{}, 0
		run := func(seconds int, change func()) {
			for end := r.second + seconds; r.second < end; {
				change()
				var entries []survey.Entry
				for name := range strings.SplitSeq("n0 n1 s2 s3 s4 s5", " ") {
					if e, found := status[name]; found {
						entries = append(entries, e)
					}
				}
				news := r.step(entries)
				for _, e := range news.appeared {
					believed[e.Name] = true
				}
				for _, e := range news.resolved {
					if _, present := status[e.Name]; present || !believed[e.Name] {
						t.Fatalf("seed %d, second %d: %s is resolved; present: %t, told: %t", seed, r.second, e.Name, present, believed[e.Name])
					}
					delete(believed, e.Name)
				}
				if !news.empty() {
					sent++
				}
				if sent > errorBurst+r.second/int(messageCost/time.Second) {
					t.Fatalf("seed %d: %d messages in %d s", seed, sent, r.second)
				}
			}
		}
		run(3600, func() {
			k, pace := random.IntN(6), 2+2*int(seed)
			kind := map[bool]string{true: "node", false: "service"}[k < 2]
			name := fmt.Sprint(kind[:1], k)
			switch random.IntN(pace * 2) {
			case 0:
				delete(status, name)
			case 1:
				severity := []cluster.Severity{cluster.Error, cluster.Warning}[random.IntN(2)]
				status[name] = span{entry: fmt.Sprintln(severity, kind, name, causes[random.IntN(len(causes))], "shop")}.parse()
			case 2:
				if random.IntN(20) == 0 {
					r.observer = nil // a new leader
				}
			}
		})
		run(5400, func() {})
		for name := range status {
			e := r.Told[max(slices.IndexFunc(r.Told, func(e cluster.ToldEntry) bool { return e.Name == name }), 0)]
			if !believed[name] && (e.Name != name || !e.Silent || len(believed) == 0) {
				t.Fatalf("seed %d: %s was never told: %+v", seed, name, r.Told)
			}
		}
		clear(status)
		if run(5400, func() {}); len(believed) > 0 {
			t.Fatalf("seed %d: %v were never resolved: %+v", seed, believed, r.Told)
		}
	}
}

func TestRecordIsBoundedAndLeavesRoomForNodes(t *testing.T) {
	var entries []survey.Entry
	for k := range 2 * maxOpen {
		entries = append(entries, span{entry: fmt.Sprintf("error service s%d exit", k)}.parse())
	}
	var r rehearsal
	var sizes []int
	for r.second < 600 {
		if r.second == 300 {
			entries = append(entries, span{entry: "error node n1 missing"}.parse())
		}
		if news := r.step(entries); !news.empty() {
			sizes = append(sizes, len(news.appeared))
		}
	}
	if !slices.Equal(sizes, []int{maxOpen, 1}) || len(r.Told) != maxOpen+1 {
		t.Errorf("messages with %v entries; the record has %d", sizes, len(r.Told))
	}
}
