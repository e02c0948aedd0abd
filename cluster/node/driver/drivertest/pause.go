package drivertest

import (
	"os"
	"path/filepath"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/node/driver"
)

// pause checks that no process of a paused instance writes, and that the next launcher can resume
// it.
func pause(s *suite) {
	pauser, able := s.Driver.(driver.Pauser)
	if !able {
		return
	}
	v := s.files("/volumes/log")
	instance := shell(s.instance(), "(while :; do echo >>/volumes/log/note; done) & :"+forever)
	instance.Volumes = []driver.Volume{v}
	size := func() int64 {
		info, err := os.Stat(filepath.Join(v.Place.Directory, "note"))
		if err != nil {
			return 0
		}
		return info.Size()
	}
	s.create(instance)
	s.must("pause before the start", pauser.Pause(s.ctx, instance.ID))
	s.start(instance)
	var written int64
	for _, resumer := range []driver.Pauser{pauser, s.Reopen(s.T).(driver.Pauser)} {
		s.eventually("more writes", func() bool { return size() > written })
		s.must("pause", pauser.Pause(s.ctx, instance.ID))
		written = size()
		s.must("pause again", pauser.Pause(s.ctx, instance.ID))
		for range 20 {
			s.is(instance, driver.Running)
		}
		if now := size(); now != written {
			s.Errorf("it wrote %d bytes in the pause", now-written)
		}
		s.must("resume", resumer.Resume(s.ctx, instance.ID))
	}
	s.eventually("writes after the last pause", func() bool { return size() > written })
	s.refused("resume after another has", pauser.Resume(s.ctx, instance.ID), cluster.ErrConflict)
	s.must("resume again", pauser.Resume(s.ctx, instance.ID))
	s.remove(instance)
	s.must("resume after the deletion", pauser.Resume(s.ctx, instance.ID))
}
