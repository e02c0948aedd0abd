package web

import (
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/client"
)

// survivalRow is an entry of the template "survival".
type survivalRow struct {
	cluster.Survival
	Tone, Verdict string
}

func (r *request) survivalRows(filter client.SurvivalFilter) ([]survivalRow, error) {
	all, err := r.Client.Survival(r.Context(), filter)
	return mapped(firstPage(all), func(s cluster.Survival) survivalRow {
		for k, remedy := range s.Remedies {
			if words := strings.Fields(remedy.Command); len(words) > 0 {
				s.Remedies[k].Command = r.command(words[1:]...)
			}
		}
		switch {
		case s.Loss == cluster.LossAll:
			return survivalRow{s, "bad", "would lose data"}
		case s.Loss == cluster.LossSinceBackup:
			return survivalRow{s, "warn", "would lose recent writes"}
		case s.Outage == cluster.OutageLasting:
			return survivalRow{s, "warn", "would stay down"}
		}
		return survivalRow{s, "good", "would survive"}
	}), err
}
