package usagehistory

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"
)

func always(Subject) bool { return true }

// every calls report at an interval for a total time.
func every(interval, total time.Duration, report func()) {
	for range total / interval {
		report()
		time.Sleep(interval)
	}
}

// expect compares a history with samples written as "TIME VCPUS/MIB". A bubble starts at midnight.
func expect(t *testing.T, r *Recorder, of Subject, p Period, want string) {
	t.Helper()
	var got []string
	for _, s := range r.Samples(of, p) {
		got = append(got, fmt.Sprintf("%s %.3g/%.4g", s.Time.Format(time.TimeOnly), s.VCPUs, s.MemoryMiB))
	}
	if text := strings.Join(got, ", "); text != want {
		t.Errorf("%v:\n got %s\nwant %s", of, text, want)
	}
}

func TestSumsDoNotDependOnWhenNodesReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(always)
		fast := func() {
			r.Record("n1", []Reading{{"a", "red", 1, 100, "web"}, {"b", "blue", 0.5, 10, ""}})
			r.Record("idle", nil)
		}
		every(12*time.Second, time.Minute, func() {
			r.Record("n2", []Reading{{"c", "red", 2, 200, "web"}})
			fast()
		})
		time.Sleep(time.Second)
		fast() // n2 has not reported in this step yet
		expect(t, r, Subject{Instance, "b"}, Day, "00:00:00 0.5/10")
		expect(t, r, Subject{Tenant, "red"}, Hour, "00:00:00 3/300, 00:00:30 3/300, 00:01:00 3/300")
		expect(t, r, Subject{Service, "web"}, Day, "00:00:00 3/300")
		expect(t, r, Subject{Node, "n1"}, Day, "00:00:00 1.5/110")
		expect(t, r, Subject{Node, "idle"}, Day, "00:00:00 0/0")
		expect(t, r, Subject{Kind: Cluster}, Day, "00:00:00 3.5/310")
	})
}

func TestGapsStayAndOldSamplesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, a := New(always), Subject{Instance, "a"}
		run := func(vcpus float64) {
			every(6*time.Second, 30*time.Second, func() { r.Record("n1", []Reading{{"a", "red", vcpus, 8, ""}}) })
		}
		run(1)
		time.Sleep(9*time.Minute + 30*time.Second)
		run(3)
		expect(t, r, a, Hour, "00:00:00 1/8, 00:00:30 1/8, 00:10:00 3/8, 00:10:30 3/8")
		expect(t, r, a, Day, "00:00:00 1.92/8") // 7 ticks of 1 and 6 of 3
		time.Sleep(55 * time.Minute)
		expect(t, r, a, Hour, "00:10:00 3/8, 00:10:30 3/8")
		time.Sleep(49 * time.Hour)
		run(2)
		expect(t, r, a, Hour, "02:05:30 2/8, 02:06:00 2/8")
		expect(t, r, a, Day, "02:00:00 2/8")
	})
}

func TestLongReportIntervalIsNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(always)
		every(2*time.Minute, 70*time.Minute, func() { r.Record("n1", nil) })
		if n := len(r.Samples(Subject{Node, "n1"}, Hour)); n != hourSteps {
			t.Errorf("%d samples, want %d", n, hourSteps)
		}
	})
}

func TestUnknownAmounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(always)
		r.Record("n1", []Reading{{"a", "red", -1, 8, ""}, {"b", "red", 1, math.Inf(1), ""}, {"c", "red", math.NaN(), -1, ""}})
		time.Sleep(tick)
		expect(t, r, Subject{Instance, "a"}, Hour, "00:00:00 -1/8")
		expect(t, r, Subject{Instance, "c"}, Hour, "")
		expect(t, r, Subject{Tenant, "red"}, Hour, "00:00:00 1/8")
	})
}

func TestMemoryIsBounded(t *testing.T) {
	if size := unsafe.Sizeof(series{}); size > 1792 {
		t.Errorf("a series has %d bytes, more than is documented", size)
	}
	synctest.Test(t, func(t *testing.T) {
		r, current := New(nil), 0
		r.exists = func(of Subject) bool { return of.Kind != Instance || of.ID == fmt.Sprint(current) }
		every(6*time.Second, time.Hour, func() {
			r.Samples(Subject{}, Hour)
			current++
			r.Record("n1", []Reading{{fmt.Sprint(current), "red", 1, 1, ""}})
		})
		if len(r.series) < 4 || len(r.series) > 10 {
			t.Errorf("%d series after 600 instances were created and deleted", len(r.series))
		}
	})
}

// BenchmarkTick is what 10,000 running instances cost every five seconds.
func BenchmarkTick(b *testing.B) {
	r := New(always)
	for node := range 100 {
		var readings []Reading
		for i := range 100 {
			readings = append(readings, Reading{fmt.Sprintf("%018d%018d", node, i), fmt.Sprint(i % 40), 1, 64, ""})
		}
		r.Record(fmt.Sprint(node), readings)
	}
	r.sample(0)
	for b.Loop() {
		r.sample(0)
	}
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms")
}
