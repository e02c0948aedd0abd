package space

import "slices"

// piece is the part of some data that is on one disk. Amounts are in bytes.
type piece struct {
	*Data
	used, copied int64

	grown   int64 // since the disk became short of space, or since its writers started
	growing bool  // since the previous survey
}

func (p *piece) excess() int64 {
	if p.Bounded || p.Tenant == "" {
		return 0
	}
	return max(0, p.used-p.SizeMiB*mib)
}

// overrun is the part of the excess that running instances have added during the shortage.
func (p *piece) overrun() int64 { return max(0, min(p.grown, p.excess())) }

// finding is what a survey has found on one disk.
type finding struct {
	disk
	pieces  map[string]*piece   // by id
	deleted map[string][]string // the directories in the trash, by tenant
	// suspects are the tenants whose excess is a substantial cause of the shortage.
	suspects []string
}

// compare computes growth and suspects from the disk's previous finding, which may be nil.
func (f *finding) compare(previous *finding) {
	if !f.short() {
		return
	}
	excess := map[string]int64{}
	for id, p := range f.pieces {
		excess[p.Tenant] += p.excess()
		if previous == nil || !previous.short() {
			continue
		}
		// Growth is reset when the writers restart, so that the user can delete files, and so that
		// a restore does not count as growth.
		if old := previous.pieces[id]; old != nil && slices.ContainsFunc(p.Writers, func(w Writer) bool { return slices.Contains(old.Writers, w) }) {
			p.grown, p.growing = old.grown+p.used-old.used, p.used > old.used
		}
	}
	for tenant, bytes := range excess {
		if bytes > max(f.room()/2, f.allowance()) {
			f.suspects = append(f.suspects, tenant)
		}
	}
}

// overrunOf returns the total overrun of a tenant's data, and the largest single one.
func (f *finding) overrunOf(tenant string) (sum, most int64) {
	for _, p := range f.pieces {
		if p.Tenant == tenant {
			sum, most = sum+p.overrun(), max(most, p.overrun())
		}
	}
	return sum, most
}

// protects reports whether another tenant is a suspect, and this one is not filling the disk too.
func (f *finding) protects(tenant string) bool {
	sum, _ := f.overrunOf(tenant)
	filling := sum > f.allowance() && slices.Contains(f.suspects, tenant)
	return !filling && slices.ContainsFunc(f.suspects, func(other string) bool { return other != tenant })
}

// culprit returns the data whose writers must stop, or nil. sizeOf measures deleted data.
func (f *finding) culprit(sizeOf func(directories []string) int64) (worst *piece) {
	for _, tenant := range f.suspects {
		sum, most := f.overrunOf(tenant)
		// If the tenant's own deleted data covers the shortage, the trash erases that in time.
		if sum <= f.allowance() || !f.sharedBeyond(tenant) || f.room()+sizeOf(f.deleted[tenant]) >= f.reserve() {
			continue
		}
		for _, p := range f.pieces {
			// Stopping a large database that grows slowly would not help against a runaway log.
			if p.Tenant == tenant && p.growing && p.overrun() >= most/2 && (worst == nil || p.excess() > worst.excess()) {
				worst = p
			}
		}
	}
	return worst
}

// sharedBeyond reports whether a full disk would harm another tenant.
func (f *finding) sharedBeyond(tenant string) bool {
	for _, p := range f.pieces {
		if p.Tenant != tenant && len(p.Writers) > 0 {
			return true
		}
	}
	for other := range f.deleted {
		if other != tenant && other != "" {
			return true
		}
	}
	return false
}
