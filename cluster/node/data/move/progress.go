package move

import (
	"sync"

	"github.com/ciaocloud/ciao/cluster"
)

// progress adds up the progress of a source's copies.
type progress struct {
	report func(cluster.CopyProgress)

	mu     sync.Mutex
	step   string
	shares map[string]cluster.CopyProgress // by VM; the empty key has all directories
}

// expect adds to the estimated total of a share.
func (p *progress) expect(share string, bytes int64) {
	p.change(share, func(one *cluster.CopyProgress) { one.Total += bytes })
}

func (p *progress) addFiles(bytes int64) {
	p.change("", func(one *cluster.CopyProgress) { one.Done += bytes })
}

// setVM records a driver's report, which replaces the estimate if it has a total.
func (p *progress) setVM(id string, now cluster.CopyProgress) {
	p.change(id, func(one *cluster.CopyProgress) {
		if p.step = now.Step; now.Total > 0 {
			*one = now
		}
	})
}

func (p *progress) setStep(step string) {
	p.change("", func(*cluster.CopyProgress) { p.step = step })
}

// change reports the sum after a change. A total grows when changed data is sent again.
func (p *progress) change(share string, change func(*cluster.CopyProgress)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shares == nil {
		p.shares = map[string]cluster.CopyProgress{}
	}
	one := p.shares[share]
	change(&one)
	p.shares[share] = one
	sum := cluster.CopyProgress{Step: p.step}
	for _, one := range p.shares {
		sum.Done, sum.Total = sum.Done+one.Done, sum.Total+max(one.Total, one.Done)
	}
	p.report(sum)
}
